//! The node's side of the schema registry: its HTTP server, the logins of its clients (`login.rs`), and its requests to
//! brokers (`brokers.rs`). The registry itself is in `crates/registry`.

mod brokers;
mod login;

use crate::events::{Author, admin};
use crate::registry_host::brokers::Brokers;
use crate::registry_host::login::Authenticator;
use crate::services::Services;
use crate::session::access::Access;
use ottla_client::hosting::{Caller, Registry, RegistryChange, RegistryFactory};
use ottla_config::registry::{CLIENT_ID, LISTENER_NAME, RegistryLogin};
use ottla_decisions::auth::authorizer::Requester;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::controller::events::Actor;
use ottla_http::server as http_server;
use ottla_http::server::{Handler, Limits, Options, Request, Response, ResponseFuture, Server};
use ottla_security::tls;
use ottla_system::TcpListener;
use ottla_tls::Security;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

/// Room for a large OAuth token.
const MAX_HEAD_BYTES: usize = 32 << 10;
/// Room for the largest schema with its quotes escaped.
const MAX_BODY_BYTES: usize = 2 << 20;
/// Thousands of applications may start at once, or wait for a failover. None should be cut off for being a little slow.
const LIMITS: Limits = Limits {
    connections: 4_096,
    busy_timeout: Duration::from_secs(2),
    body_memory: 256 << 20,
    discarded_bytes: 256 << 20,
};
/// Longer than the registry waits for a new leader of its topic.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Some clients send their password only after such a challenge. It has no effect unless the status is 401.
const RESPONSE_HEADERS: &[(&str, &str)] = &[
    ("www-authenticate", "Basic realm=\"schema-registry\""),
    ("x-content-type-options", "nosniff"),
];

/// The registry of this node.
pub struct HostedRegistry {
    pub registry: Arc<dyn Registry>,
    services: Arc<Services>,
    authenticator: Authenticator,
}

impl HostedRegistry {
    pub fn new(factory: RegistryFactory, services: &Arc<Services>) -> HostedRegistry {
        HostedRegistry {
            registry: factory(Box::new(Brokers::new(services.clone()))),
            services: services.clone(),
            authenticator: Authenticator::new(services.clone()),
        }
    }

    /// Accepts connections until this future is dropped.
    pub async fn serve(self: Arc<Self>, socket: TcpListener, uses_tls: bool) {
        let mut options = Options {
            headers: RESPONSE_HEADERS,
            timeout: TIMEOUT,
            limits: Limits {
                body_memory: ottla_system::memory_budget(LIMITS.body_memory),
                ..LIMITS
            },
            ..Options::new(MAX_HEAD_BYTES, MAX_BODY_BYTES)
        };
        if uses_tls {
            let config = self.services.metadata.config();
            options.tls =
                Box::new(move || tls::listener_keys(&config, LISTENER_NAME).map_or(Security::Unread, Security::Tls));
        }
        http_server::serve(Arc::new(socket), options, Box::new(RestApi(self))).await;
    }

    /// Whether the registry would let in a client without a certificate that this Kafka listener has let in.
    pub fn admits(&self, listener: &str, user: Option<&str>) -> bool {
        let config = self.services.metadata.config();
        let is_enough = match config.registry_login() {
            Ok(RegistryLogin::Off) => true,
            Ok(RegistryLogin::Basic) => user.is_some(),
            Ok(RegistryLogin::AsOn(kafka)) => kafka.listener == listener || !config.requires_login(kafka),
            Err(_) => false,
        };
        is_enough && !tls::listener_keys(&config, LISTENER_NAME).is_some_and(|tls| tls.requires_certificate())
    }

    /// Whether each client needs a password, a token or a certificate, which a foreign web page does not have.
    fn requires_login(&self) -> bool {
        let config = self.services.metadata.config();
        match config.registry_login() {
            Ok(RegistryLogin::Basic) => true,
            Ok(RegistryLogin::AsOn(kafka)) => config.requires_login(kafka),
            Ok(RegistryLogin::Off) | Err(_) => false,
        }
    }

    /// The rights of a client that has logged in.
    pub fn caller(&self, requester: Requester) -> Arc<dyn Caller> {
        let metadata = &self.services.metadata;
        let is_open = matches!(metadata.config().registry_login(), Ok(RegistryLogin::Off));
        let authorizer = self.services.security.authorizer.as_ref().filter(|_| !is_open);
        let audit_log = self.services.process.audit_log.clone();
        let actor = Some(Actor {
            principal: requester.principal.clone(),
            address: requester.host,
            client_id: CLIENT_ID.into(),
        });
        let access = authorizer.map(|authorizer| {
            Access::of_requester(authorizer, metadata.image(), requester, "SchemaRegistry").audited(&audit_log, None)
        });
        Arc::new(AclCaller {
            access,
            author: Author { actor, audit_log },
        })
    }
}

struct RestApi(Arc<HostedRegistry>);

impl Handler for RestApi {
    fn handle<'a>(&'a self, request: Request, _: &'a Server) -> ResponseFuture<'a> {
        Box::pin(async move {
            if !self.0.requires_login()
                && let Err(foreign) = request.check_host(&self.0.services.metadata.http_hosts())
            {
                return Ok(self.refusal(403, &foreign.to_string()));
            }
            // Browsers name the origin of each change. Any web page could otherwise change a registry on localhost.
            if request.header("origin").is_some() && !matches!(request.method.as_str(), "GET" | "HEAD") {
                return Ok(self.refusal(403, "Web pages may not change the schema registry"));
            }
            Ok(match self.0.authenticator.user_of(&request).await {
                Ok(user) => {
                    let principal = format!("User:{user}");
                    let host = request.peer;
                    let caller = self.0.caller(Requester { principal, host });
                    self.0.registry.answer(request, caller).await
                }
                Err(reason) => self.refusal(401, reason),
            })
        })
    }

    fn refusal(&self, status: u16, reason: &str) -> Response {
        let body = json!({"error_code": status, "message": reason.trim()});
        Response {
            kind: "application/vnd.schemaregistry.v1+json",
            ..Response::text(status, body.to_string())
        }
    }
}

struct AclCaller {
    /// `None` if ACLs do not apply.
    access: Option<Access>,
    author: Author,
}

impl Caller for AclCaller {
    fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let access = self.access.as_ref();
        access.is_none_or(|access| access.uses(operation, resource))
    }

    fn would_allow(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let access = self.access.as_ref();
        access.is_none_or(|access| access.would_allow(operation, resource))
    }

    fn log_change(&self, change: &RegistryChange, is_confirmed: bool) {
        admin!(
            &self.author,
            change.action,
            subject = change.subject.as_deref(),
            version = change.version,
            schema_id = change.schema_id,
            to = change.to.as_deref(),
            unconfirmed = (!is_confirmed).then_some(true)
        );
    }
}
