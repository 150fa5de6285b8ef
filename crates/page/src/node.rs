//! What the page needs from the node that serves it.

use crate::Schemas;
use ottla_config::BrokerConfig;
use ottla_decisions::auth::authorizer::{Authorizer, Requester};
use ottla_decisions::auth::sasl::Mechanism;
use ottla_decisions::metadata::Image;
use ottla_types::NodeId;
use ottla_types::clock::Clock;
use std::sync::Arc;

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
    fn schemas(&self, listener: &str, user: Option<&str>, requester: &Requester) -> Option<Schemas>;
}
