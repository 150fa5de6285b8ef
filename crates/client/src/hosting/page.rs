//! All that a node and its web page know of each other. Neither depends on the crate of the other.

use crate::hosting::{BoxFuture, Caller, Registry};
use ottla_config::BrokerConfig;
use ottla_config::voters::Address;
use ottla_decisions::auth::authorizer::{Authorizer, Requester};
use ottla_decisions::auth::sasl::Mechanism;
use ottla_decisions::metadata::Image;
use ottla_http::server::{Request, Response};
use ottla_types::NodeId;
use ottla_types::clock::Clock;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The path of logins. The node limits them apart from other requests.
pub const LOGIN: &str = "/api/login";

/// Creates the page of a node. It gets the listeners of that broker by name.
pub type PageFactory = fn(BTreeMap<String, OwnListener>, Writes, Box<dyn Node>) -> Arc<dyn WebPage>;

/// The web page. The node has checked the method and the host name of each request.
pub trait WebPage: Send + Sync {
    /// Serves all paths except those of metrics and probes.
    fn answer(self: Arc<Self>, request: Request) -> BoxFuture<'static, Response>;
}

/// The node that serves the page. It offers no records, so the page can read those only as a client.
pub trait Node: Send + Sync {
    fn id(&self) -> NodeId;
    fn cluster_id(&self) -> &str;
    /// False while the node starts, and once it stops.
    fn is_serving(&self) -> bool;
    fn clock(&self) -> &dyn Clock;
    fn config(&self) -> Arc<BrokerConfig>;
    fn image(&self) -> Arc<Image>;
    fn active_controller(&self) -> Option<NodeId>;
    /// `None` if the cluster has no ACLs.
    fn authorizer(&self) -> Option<&Authorizer>;
    /// The SASL mechanisms that a listener offers.
    fn mechanisms(&self, config: &BrokerConfig, listener: &str) -> Vec<Mechanism>;
    /// The schema registry, if there is one that admits a viewer who has logged in on this listener.
    fn schemas(&self, listener: &str, user: Option<&str>, requester: &Requester) -> Option<ViewedRegistry>;
    /// Adds a login to the audit log, with the address of the browser. The brokers see only the address of this node.
    fn audit_login(&self, user: &str, address: IpAddr, has_succeeded: bool);
    /// The same for a change that a viewer has made.
    fn audit_change(&self, change: &WebUiChange<'_>);
}

/// A change that was made in the web UI.
pub struct WebUiChange<'a> {
    /// The last part of the request's path, such as `delete-topic`.
    pub action: &'a str,
    pub principal: &'a str,
    pub address: IpAddr,
    pub topic: Option<&'a str>,
    pub group: Option<&'a str>,
}

/// A schema registry, and the rights of one viewer in it.
pub type ViewedRegistry = (Arc<dyn Registry>, Arc<dyn Caller>);

/// A listener through which the page can reach this broker.
pub struct OwnListener {
    /// The address at which this machine reaches it. The advertised one may work only from outside.
    pub address: Address,
    /// Whether it is bound to a loopback address, so that other machines cannot reach it.
    pub is_local: bool,
}

/// Which browsers may make changes. ACLs apply in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writes {
    Off,
    /// The default on a loopback address: all except those behind a proxy, which may be anywhere.
    Direct,
    On,
}
