//! Authorization: handlers ask here what the client of a request may do.
//!
//! Without `authorizer.class.name` every client may do everything. Refusals are logged, as Kafka's
//! `kafka.authorizer.logger` does.
//!
//! A request is judged by the ACLs of one metadata image, so all its checks agree with each other. Handlers use
//! `Context::allows` for a resource that the client has named, and `Context::would_allow` to filter a list.

use crate::logging::audit::{AuditEvent, AuditLog, audit};
use crate::quorum::observer::Published;
use crate::session::context::Context;
use crate::session::peer::Peer;
use compact_str::CompactString;
use ottla_decisions::auth::authorizer::{Authorizer, Permissions, Requester, Rule};
use ottla_decisions::auth::resource::{Operation, Resource, ResourceType};
use ottla_decisions::controller::{Action, Rights};
use ottla_decisions::metadata::{ConfigResource, Image, ResourceKind};
use ottla_messages::describe_cluster_response::Denial;
use ottla_system::standard_error::caused_by;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use tracing::{debug, info, trace};

/// The permissions of one client, according to the ACLs at the time of its request.
pub struct Access {
    authorizer: Arc<Authorizer>,
    image: Arc<Image>,
    requester: Requester,
    /// The API that was called, for the log.
    api: &'static str,
    /// Number of refusals for this request.
    denied: AtomicUsize,
    first_denial: OnceLock<Denial>,
    audit_log: AuditLog,
    /// Only set if the audit log is on.
    client_id: Option<CompactString>,
}

/// Maximum number of refusals that are logged for one request; the rest is only counted. A request may name a hundred
/// thousand topics, and would hide the refusals of other clients.
const MAX_LOGGED: usize = 100;

/// Longest part of a name in the log, in characters. Topics have shorter names; groups and made-up topics may have 32
/// KiB.
const MAX_NAME_LENGTH: usize = 256;

/// Cuts a name for the log after `MAX_NAME_LENGTH` characters, and says how long it was.
fn shortened(name: &str) -> String {
    match name.char_indices().nth(MAX_NAME_LENGTH) {
        None => name.to_owned(),
        Some((end, _)) => format!("{}... ({} bytes)", &name[..end], name.len()),
    }
}

/// Quotes a name that could pass for the rest of the line.
fn quoted_if_needed(name: &str) -> String {
    let shown = shortened(name);
    if name.contains(|letter: char| letter.is_whitespace() || letter == '"') {
        format!("{shown:?}")
    } else {
        shown
    }
}

/// Whether the client named a resource, or the broker filters a list.
#[derive(Clone, Copy, PartialEq)]
enum AccessKind {
    /// The client named the resource, so a refusal is logged at level INFO.
    Use,
    /// The broker only filters, so the result is logged at level TRACE.
    Look,
}

impl Access {
    pub fn of(authorizer: &Arc<Authorizer>, image: Arc<Image>, peer: &Peer, api: &'static str) -> Access {
        let principal = peer.principal.to_string();
        let host = peer.address.ip();
        Access::of_requester(authorizer, image, Requester { principal, host }, api)
    }

    pub fn of_requester(
        authorizer: &Arc<Authorizer>,
        image: Arc<Image>,
        requester: Requester,
        api: &'static str,
    ) -> Access {
        Access {
            authorizer: authorizer.clone(),
            image,
            requester,
            api,
            denied: AtomicUsize::new(0),
            first_denial: OnceLock::new(),
            audit_log: AuditLog::default(),
            client_id: None,
        }
    }

    /// Records each denied operation of this request in the audit log.
    pub fn audited(mut self, audit_log: &AuditLog, client_id: Option<&CompactString>) -> Access {
        if audit_log.is_enabled() {
            (self.audit_log, self.client_id) = (audit_log.clone(), client_id.cloned());
        }
        self
    }

    /// Applies the ACLs, and logs the result in the format of Kafka's authorizer. `times` is how often the request
    /// refers to the resource; it only appears in the log.
    fn authorize(&self, operation: Operation, resource: Resource<'_>, asked: AccessKind, times: usize) -> bool {
        let rule = self
            .authorizer
            .authorize(self.image.acls(), &self.requester, operation, resource);
        let allows = rule.allows();
        let line = || {
            format!(
                "Principal = {} is {} operation = {operation} from host = {} on resource = {}:LITERAL:{} for request = {} \
                 with resourceRefCount = {times} based on rule {rule}",
                shortened(&self.requester.principal),
                if allows { "Allowed" } else { "Denied" },
                self.requester.host,
                resource.kind().audit_name(),
                quoted_if_needed(resource.name()),
                self.api,
            )
        };
        if !allows && asked == AccessKind::Use {
            self.first_denial.get_or_init(|| Denial {
                operation: operation.code(),
                resource_type: resource.kind().code(),
                resource: resource.name().into(),
                is_by_deny_rule: matches!(rule, Rule::Acl(_)),
            });
            audit!(
                self.audit_log,
                AuditEvent::AccessDenied,
                principal = self.requester.principal,
                address = self.requester.host,
                client_id = self.client_id.as_deref(),
                api = self.api,
                operation = operation.to_string(),
                resource_type = resource.kind().audit_name(),
                resource = resource.name()
            );
        }
        match (allows, asked) {
            (false, AccessKind::Use) if self.denied.fetch_add(1, Ordering::Relaxed) >= MAX_LOGGED => {
                debug!("{}", line())
            }
            (false, AccessKind::Use) => caused_by(&self.requester.principal, || info!("{}", line())),
            (true, AccessKind::Use) => debug!("{}", line()),
            (_, AccessKind::Look) => trace!("{}", line()),
        }
        allows
    }
}

/// Logs the number of refusals beyond `MAX_LOGGED` when the request ends.
impl Drop for Access {
    fn drop(&mut self) {
        let unreported = self.denied.get_mut().saturating_sub(MAX_LOGGED);
        if unreported > 0 {
            let principal = &self.requester.principal;
            let host = self.requester.host;
            let api = self.api;
            let shown = shortened(principal);
            caused_by(principal, || {
                info!(
                    "Principal = {shown} is Denied {unreported} more operations from host = {host} for request = {api}"
                );
            });
        }
    }
}

impl Context {
    /// The same request with the current ACLs, or `None` if they have not changed since it was authorized.
    pub fn with_current_acls(&self, published: &Published) -> Option<Context> {
        let access = self.access.as_ref()?;
        let image = published.image();
        if image.acls().is_same(access.image.acls()) {
            return None;
        }
        let access = Access::of_requester(&access.authorizer, image, access.requester.clone(), access.api)
            .audited(&access.audit_log, access.client_id.as_ref());
        Some(Context {
            access: Some(Arc::new(access)),
            ..self.clone()
        })
    }

    /// Lets a session notice that its idle partitions have to be authorized again. `None` without an authorizer.
    pub fn permissions(&self) -> Option<Permissions> {
        self.access.as_ref().map(|access| Permissions {
            requester: access.requester.clone(),
            acls: access.image.acls().clone(),
        })
    }

    /// Whether the client may do this. A refusal is logged.
    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.allows_parts(operation, resource, 1)
    }

    /// Like `allows`, for a request that refers to several partitions of a topic.
    pub fn allows_parts(&self, operation: Operation, resource: Resource<'_>, parts: usize) -> bool {
        let access = self.access.as_ref();
        access.is_none_or(|access| access.authorize(operation, resource, AccessKind::Use, parts))
    }

    /// Like `allows`, but a refusal is not logged. For resources that the client did not name, or that another
    /// permission may still allow.
    pub fn would_allow(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let access = self.access.as_ref();
        access.is_none_or(|access| access.authorize(operation, resource, AccessKind::Look, 1))
    }

    /// Whether there can be a resource of this type with which the client may do this.
    pub fn allows_some(&self, operation: Operation, kind: ResourceType) -> bool {
        let access = self.access.as_ref();
        access.is_none_or(|access| {
            let Access {
                authorizer,
                image,
                requester,
                ..
            } = &**access;
            authorizer.authorize_any(image.acls(), requester, operation, kind)
        })
    }

    /// All operations that the client may perform on the resource, as the protocol's bit field.
    pub fn allowed_operations(&self, resource: Resource<'_>) -> i32 {
        let operations = resource.kind().operations().iter();
        let allowed = operations.filter(|operation| self.would_allow(**operation, resource));
        allowed.fold(0, |field, operation| field | 1 << operation.code())
    }
}

impl Access {
    /// Returns the first operation that the client asked for and was denied.
    pub fn first_denial(&self) -> Option<&Denial> {
        self.first_denial.get()
    }

    /// Whether to show a topic in a list. A refusal is not logged, because the client did not name the topic.
    pub fn may_see(&self, topic: &str) -> bool {
        self.would_allow(Operation::Describe, Resource::Topic(topic))
    }

    /// Whether the client may send the requests of a broker.
    pub fn may_act_as_broker(&self) -> bool {
        self.would_allow(Operation::ClusterAction, Resource::Cluster)
    }

    /// Checks an operation that the client has asked for. A refusal is logged.
    pub fn uses(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.authorize(operation, resource, AccessKind::Use, 1)
    }

    /// Checks an operation whose refusal is no error by itself, and so is logged only at level TRACE.
    pub fn would_allow(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.authorize(operation, resource, AccessKind::Look, 1)
    }
}

/// Authorization for the controller. A client with a permission on the whole cluster needs none on each topic.
impl Rights for Access {
    fn topic(&self, action: Action, name: &str) -> bool {
        let topic = Resource::Topic(name);
        match action {
            Action::Create => {
                self.would_allow(Operation::Create, Resource::Cluster) || self.uses(Operation::Create, topic)
            }
            Action::Delete => {
                self.would_allow(Operation::Delete, Resource::Cluster) || self.uses(Operation::Delete, topic)
            }
            // The controller checks this only for topics that a client wants to delete.
            Action::Describe => {
                self.would_allow(Operation::Delete, Resource::Cluster) || self.uses(Operation::Describe, topic)
            }
            Action::DescribeConfigs => self.would_allow(Operation::DescribeConfigs, topic),
            Action::Alter => self.uses(Operation::Alter, topic),
            Action::AlterConfigs => self.uses(Operation::AlterConfigs, topic),
        }
    }

    fn resource(&self, action: Action, resource: &ConfigResource) -> bool {
        let name = resource.name.as_str();
        let operation = match action {
            Action::AlterConfigs => Operation::AlterConfigs,
            _ => Operation::DescribeConfigs,
        };
        match resource.kind {
            ResourceKind::Topic => self.uses(operation, Resource::Topic(name)),
            ResourceKind::Group => self.uses(operation, Resource::Group(name)),
            ResourceKind::Broker | ResourceKind::BrokerLogger | ResourceKind::ClientMetrics => {
                self.uses(operation, Resource::Cluster)
            }
        }
    }
}
