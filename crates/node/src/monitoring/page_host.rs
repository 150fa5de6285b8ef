//! The node's side of the web page. The page itself is in `crates/page`.

use crate::logging::audit::{AuditEvent, audit};
use crate::registry_host::HostedRegistry;
use crate::services::Services;
use crate::session::users;
use ottla_client::hosting::page::{Node, ViewedRegistry, WebUiChange};
use ottla_config::BrokerConfig;
use ottla_config::broker::HTTP_NAME;
use ottla_decisions::auth::authorizer::{Authorizer, Requester};
use ottla_decisions::auth::sasl::Mechanism;
use ottla_decisions::metadata::Image;
use ottla_types::NodeId;
use ottla_types::clock::Clock;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// This node, as the page sees it.
pub struct PageHost {
    pub services: Arc<Services>,
    pub registry: Option<Arc<HostedRegistry>>,
    pub is_open: Arc<AtomicBool>,
}

impl Node for PageHost {
    fn id(&self) -> NodeId {
        self.services.metadata.node_id
    }

    fn cluster_id(&self) -> &str {
        &self.services.metadata.cluster_id
    }

    fn is_serving(&self) -> bool {
        self.is_open.load(Ordering::Relaxed)
    }

    fn clock(&self) -> &dyn Clock {
        &*self.services.process.clock
    }

    fn config(&self) -> Arc<BrokerConfig> {
        self.services.metadata.config()
    }

    fn image(&self) -> Arc<Image> {
        self.services.metadata.image()
    }

    fn active_controller(&self) -> Option<NodeId> {
        self.services.controller.quorum.status().leader
    }

    fn authorizer(&self) -> Option<&Authorizer> {
        self.services.security.authorizer.as_deref()
    }

    fn mechanisms(&self, config: &BrokerConfig, listener: &str) -> Vec<Mechanism> {
        users::mechanisms(config, listener)
    }

    fn schemas(&self, listener: &str, user: Option<&str>, requester: &Requester) -> Option<ViewedRegistry> {
        let hosted = self.registry.as_ref()?;
        hosted
            .admits(listener, user)
            .then(|| (hosted.registry.clone(), hosted.caller(requester.clone())))
    }

    fn audit_login(&self, user: &str, address: IpAddr, has_succeeded: bool) {
        audit!(
            self.services.process.audit_log,
            AuditEvent::of_authentication(has_succeeded),
            principal = has_succeeded.then(|| format!("User:{user}")),
            user,
            address,
            listener = HTTP_NAME
        );
    }

    fn audit_change(&self, change: &WebUiChange<'_>) {
        audit!(
            self.services.process.audit_log,
            AuditEvent::Change,
            action = format!("Web UI: {}", change.action),
            principal = change.principal,
            address = change.address,
            topic = change.topic,
            group = change.group
        );
    }
}
