//! Decides who looks at the page, and through which listener the page reaches the brokers for that viewer.
//!
//! The rule is that a browser gets no more than a Kafka client with the same password would get. So the page uses
//! neither the certificate nor the login of the node, nor ACLs for the node's address. By default it does not use an
//! open listener either if another one makes clients authenticate: the open one is usually meant only for the brokers.

use crate::cluster::Cluster;
use crate::http::{Request, Response};
use crate::schemas::Schemas;
use crate::sessions::Credentials;
use crate::{Answer, Page, cluster, max_response_bytes, parse_form, required, to_json};
use ottla_client::client::Client;
use ottla_client::client::settings::{ClientSettings, Login};
use ottla_client::hosting::page::{Node, OwnListener, Writes};
use ottla_config::BrokerConfig;
use ottla_config::listener::Endpoint;
use ottla_decisions::auth::authorizer::Requester;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::auth::sasl::Mechanism;
use ottla_security::tls;
use ottla_system::Instant;
use ottla_types::ErrorCode;
use ottla_types::protocol::principal::Principal;
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep_until;
use tracing::warn;

/// Time limit for connecting and for each step of a login. The listener may delay a login by a second.
const CONNECTING: Duration = Duration::from_secs(3);
/// A failed login takes a multiple of this time. SCRAM is used only for users who exist, and is some milliseconds
/// slower than PLAIN, so the exact time would reveal them.
const FAILED_LOGIN_STEP: Duration = Duration::from_millis(250);

/// The kind of authentication that a listener requires.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Proof {
    Nothing,
    /// SASL with PLAIN or SCRAM.
    Password,
    /// A certificate, an OAuth token or a Kerberos ticket. The page cannot ask for those.
    Other,
}

impl Proof {
    fn of(node: &dyn Node, config: &BrokerConfig, endpoint: &Endpoint) -> Proof {
        let takes_password = |mechanism: &Mechanism| matches!(mechanism, Mechanism::Plain | Mechanism::Scram(_));
        let secured = tls::listener_keys(config, &endpoint.listener);
        if secured.is_some_and(|secured| secured.requires_certificate()) {
            Proof::Other
        } else if !endpoint.protocol.uses_sasl() {
            Proof::Nothing
        } else if node.mechanisms(config, &endpoint.listener).iter().any(takes_password) {
            Proof::Password
        } else {
            Proof::Other
        }
    }
}

/// The name of the listener for the page, and what it demands. `None` if no listener is suitable.
fn choose_listener<'c>(node: &dyn Node, config: &'c BrokerConfig) -> Option<(&'c str, Proof)> {
    let all = config.broker_listeners();
    let all: Vec<_> = all
        .map(|endpoint| (endpoint.listener.as_str(), Proof::of(node, config, endpoint)))
        .collect();
    let is_inter_broker = |name: &str| name == config.inter_broker_listener;
    let mut all_listeners = all.iter().copied();
    let chosen = if let Some(wanted) = config.http_client_listener() {
        all_listeners.find(|(name, _)| name.eq_ignore_ascii_case(wanted))
    } else if all.iter().all(|(_, proof)| *proof == Proof::Nothing) {
        all_listeners.find(|(name, _)| is_inter_broker(name))
    } else {
        // Each listener has its own PLAIN users, and those of the inter-broker listener are rarely people.
        let with_password = all_listeners.filter(|(_, proof)| *proof == Proof::Password);
        with_password.min_by_key(|(name, _)| is_inter_broker(name))
    };
    chosen.filter(|(_, proof)| *proof != Proof::Other)
}

/// Warns if the login form would send passwords without TLS. The listener that a node opens on loopback by default is
/// exempt, because its passwords do not leave the machine.
pub fn warn_of_clear_text(node: &dyn Node, writes: Writes) {
    let config = node.config();
    let is_default_on_loopback = config.is_http_implicit && writes == Writes::Direct;
    if let Some((listener, Proof::Password)) = choose_listener(node, &config)
        && !config.uses_https()
        && !is_default_on_loopback
    {
        warn!(
            "The web UI accepts passwords for the listener {listener} in clear text, without TLS. Put https:// before \
             the address in ottla.http.listener, or turn the web UI off with ottla.http.ui.enable=false."
        );
    }
}

/// The person in front of the browser.
pub struct Viewer {
    /// `None` if the listener needs no login.
    credentials: Option<Arc<Credentials>>,
    /// The viewer's principal, with the address of the browser.
    requester: Requester,
}

impl Viewer {
    fn new(credentials: Option<Arc<Credentials>>, request: &Request) -> Viewer {
        // Behind a proxy the browser's address is unknown, because the header that names it may be forged.
        let host = if request.is_forwarded {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            request.peer
        };
        let mut principal = Principal::anonymous();
        if let Some(credentials) = &credentials {
            principal.name = credentials.user.as_str().into();
        }
        let principal = principal.to_string();
        Viewer {
            credentials,
            requester: Requester { principal, host },
        }
    }

    pub fn principal(&self) -> &str {
        &self.requester.principal
    }

    /// ACLs depend on the principal and on the address.
    pub fn requester(&self) -> &Requester {
        &self.requester
    }

    pub fn user(&self) -> Option<&str> {
        self.credentials.as_ref().map(|credentials| credentials.user.as_str())
    }
}

#[derive(Deserialize)]
struct LoginForm {
    user: Option<String>,
    password: Option<String>,
}

#[derive(Serialize)]
struct NewSession {
    token: String,
}

/// The listener through which the page reaches the brokers.
pub struct Entry<'a> {
    page: &'a Page,
    config: Arc<BrokerConfig>,
    listener: &'a str,
    /// That listener on this broker.
    own: &'a OwnListener,
    needs_login: bool,
}

impl<'a> Entry<'a> {
    /// Chooses by the current configuration. The error tells the viewer why this node has no page.
    pub fn choose(page: &'a Page) -> Result<Entry<'a>, Response> {
        let config = page.node.config();
        let refuse = |reason| Response::text(403, reason);
        if !config.roles.broker {
            return Err(refuse("This node is only a controller. Open the web UI of a broker."));
        }
        let (listener, proof) = choose_listener(&*page.node, &config).ok_or_else(|| {
            refuse(
                "Clients of this cluster need a certificate, a token or a ticket, but the web UI can only ask for a \
                 password. Add a listener with SCRAM or PLAIN, or name one in ottla.http.client.listener.name.",
            )
        })?;
        let known = page.own.get_key_value(listener);
        let (listener, own) = known.ok_or_else(|| refuse("The listeners have changed. Restart this broker."))?;
        Ok(Entry {
            page,
            config,
            listener,
            own,
            needs_login: proof == Proof::Password,
        })
    }

    /// The viewer who has sent this request. The status 401 makes the page show its login form.
    pub fn viewer(&self, request: &Request) -> Result<Viewer, Response> {
        self.check_reach(request)?;
        let credentials = if self.needs_login {
            let sessions = &self.page.sessions;
            let now = self.page.node.clock().uptime();
            let found = request.token.as_ref().and_then(|token| sessions.find(token, now));
            Some(found.ok_or_else(|| Response::text(401, "Log in first."))?)
        } else {
            None
        };
        let viewer = Viewer::new(credentials, request);
        self.check_acls(&viewer)?;
        Ok(viewer)
    }

    /// Refuses a browser that could not connect to the listener itself, because that is bound to a loopback address or
    /// admits only some addresses. An operator who names the listener in the configuration wants to lend it.
    fn check_reach(&self, request: &Request) -> Result<(), Response> {
        let is_peer = |host: &str| {
            let mut addresses = (host.trim_matches(['[', ']']), 0)
                .to_socket_addrs()
                .into_iter()
                .flatten();
            addresses.any(|address| address.ip().to_canonical() == request.peer.to_canonical())
        };
        let limits = self.config.max_connections_per_ip_overrides();
        if limits.iter().any(|(host, max)| *max == 0 && is_peer(host)) {
            return Err(Response::text(
                403,
                "This broker accepts no connections from your address.",
            ));
        }
        let is_restricted = self.own.is_local || self.config.max_connections_per_ip() == 0;
        let is_elsewhere = !request.peer.is_loopback() || (request.is_forwarded && !self.needs_login);
        if is_restricted && is_elsewhere && self.config.http_client_listener().is_none() {
            let listener = self.listener;
            let reason = format!(
                "This broker restricts which machines clients can connect from. To allow the web UI from other \
                 machines, set ottla.http.client.listener.name={listener}."
            );
            return Err(Response::text(403, reason));
        }
        Ok(())
    }

    /// Refuses a viewer who would get rights only because the page connects from this node.
    fn check_acls(&self, viewer: &Viewer) -> Result<(), Response> {
        let Some(authorizer) = self.page.node.authorizer() else {
            return Ok(());
        };
        let principal = &viewer.requester.principal;
        let reason = if viewer.credentials.is_none() && authorizer.super_users.contains(principal) {
            "Anonymous users are super users of this cluster. The web UI would show everything to everyone, so it is \
             disabled."
                .to_owned()
        } else if authorizer.may_gain_elsewhere(self.page.node.image().acls(), &viewer.requester) {
            format!(
                "{principal} has host-specific ACLs. The brokers would check them against this node's address \
                 instead of yours, so the web UI is disabled for this user."
            )
        } else {
            return Ok(());
        };
        Err(Response::text(403, reason))
    }

    /// Checks a user and a password by logging in to this broker, and returns the token of a new session.
    pub async fn log_in(&self, request: &Request) -> Answer {
        if !self.needs_login {
            return Err(Response::text(400, "This cluster does not require authentication."));
        }
        self.check_reach(request)?;
        let form: LoginForm = parse_form(request)?;
        let sessions = &self.page.sessions;
        let credentials = Arc::new(Credentials {
            user: required("user", &form.user)?.to_owned(),
            password: required("password", &form.password)?.to_owned(),
        });
        let busy = |_| Response::text(429, "Too many concurrent login attempts. Try again.");
        // Logins wait in a queue, so that a few connections with wrong passwords cannot lock other users out.
        let permit = tokio::time::timeout(CONNECTING, sessions.logins.acquire())
            .await
            .map_err(busy)?;
        let viewer = Viewer::new(Some(credentials.clone()), request);
        let began = Instant::now();
        match self.connect(&viewer, cluster::READING).client.brokers("login").await {
            Ok(_) => self.page.node.audit_login(&credentials.user, request.peer, true),
            // The broker's text names the mechanism, which would reveal whether the user exists.
            Err(failure) if failure.code == ErrorCode::SaslAuthenticationFailed => {
                self.page.node.audit_login(&credentials.user, request.peer, false);
                // The listener logs the failure, too, but with the address of this node.
                if sessions.should_log(request.peer, self.page.node.clock().uptime()) {
                    warn!(peer = %request.peer, "Failed authentication in the web UI");
                }
                drop(permit);
                let steps = began.elapsed().div_duration_f64(FAILED_LOGIN_STEP).ceil();
                sleep_until(began + FAILED_LOGIN_STEP.mul_f64(steps)).await;
                return Err(Response::text(401, "Incorrect user name or password."));
            }
            Err(failure) => return Err(failure.into()),
        }
        self.check_acls(&viewer)?;
        let token = sessions.begin(credentials, self.page.node.clock().uptime());
        let token = token.map_err(|error| Response::text(500, error.to_string()))?;
        to_json(&NewSession { token })
    }

    /// Creates a client with the viewer's credentials. It connects with its first request.
    pub fn connect(&self, viewer: &Viewer, timeout: Duration) -> Cluster {
        let node = &self.page.node;
        let mut client = Client::new(ClientSettings {
            bootstrap: vec![self.own.address.clone()],
            controllers: false,
            home: Some(self.own.address.clone()),
            security: tls::access(&self.config, self.listener)
                .security()
                .without_certificate(),
            login: viewer.credentials.as_deref().map(|credentials| self.login(credentials)),
            client_id: "ottla-web-ui".to_owned(),
            timeout,
            request_timeout: timeout,
            connect_timeout: CONNECTING,
            max_response_bytes: Some(max_response_bytes()),
        });
        client.know(node.id(), self.own.address.clone());
        Cluster::new(client, self.allows(viewer, Operation::Describe, Resource::Cluster))
    }

    /// Whether the brokers would allow this. The page leaves out what they would refuse, because they log each refusal.
    pub fn allows(&self, viewer: &Viewer, operation: Operation, resource: Resource<'_>) -> bool {
        let node = &self.page.node;
        let authorizer = node.authorizer();
        authorizer.is_none_or(|authorizer| {
            authorizer
                .authorize(node.image().acls(), &viewer.requester, operation, resource)
                .allows()
        })
    }

    /// `None` if there is no registry, or if it demands more than the page has asked of the viewer.
    pub fn schemas(&self, viewer: &Viewer) -> Option<Schemas> {
        let (registry, caller) = self
            .page
            .node
            .schemas(self.listener, viewer.user(), &viewer.requester)?;
        Some(Schemas { registry, caller })
    }

    /// Chooses the SASL mechanism: SCRAM if the user has such credentials, else PLAIN. Trying one after the other would
    /// look like password guessing.
    fn login(&self, credentials: &Credentials) -> Login {
        let (user, password) = (credentials.user.clone(), credentials.password.clone());
        let image = self.page.node.image();
        let offered = self.page.node.mechanisms(&self.config, self.listener).into_iter();
        let best = offered.min_by_key(|mechanism| match mechanism {
            Mechanism::Scram(hash) if image.scram(&user, *hash as i8).is_some() => 0,
            Mechanism::Plain => 1,
            Mechanism::Scram(_) => 2,
            _ => 3,
        });
        match best {
            Some(Mechanism::Scram(hash)) => Login::Scram {
                hash,
                user,
                password,
                is_token: false,
            },
            _ => Login::Plain { user, password },
        }
    }
}
