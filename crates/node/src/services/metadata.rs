//! What this node knows about itself and its cluster: its ids, the metadata image and the configuration.

use crate::quorum::metadata_log::MetadataLog;
use crate::quorum::observer::Published;
use crate::services::membership_times::MembershipTimes;
use crate::session::peer::Peer;
use compact_str::CompactString;
use ottla_config::{BrokerConfig, LiveConfig, Properties};
use ottla_decisions::metadata::{Broker, ConfigResource, Endpoint, Image, ResourceKind, feature};
use ottla_types::protocol::features::Features;
use ottla_types::{ErrorCode, NodeId};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio::sync::watch;

/// This node's view of the cluster. Handlers only read it.
pub struct Metadata {
    pub node_id: NodeId,
    pub cluster_id: CompactString,
    /// The feature levels that this node supports. Those that the cluster has finalized are in the image.
    pub features: Features,
    /// The metadata log, from which this node learns the state of the cluster.
    pub log: Arc<dyn MetadataLog>,
    /// The latest metadata image, and a way to wait for a newer one.
    pub published: Arc<Published>,
    /// The current configuration: dynamic configs from the metadata log on top of the configuration file.
    pub live: watch::Sender<Arc<LiveConfig>>,
    /// Number of unclean leader elections since this node started.
    pub unclean_elections: AtomicU64,
    pub membership_times: MembershipTimes,
}

impl Metadata {
    /// The cluster as this broker knows it. A handler takes this once, so that its whole response describes the same
    /// state.
    pub fn image(&self) -> Arc<Image> {
        self.published.image()
    }

    /// The current configuration, with the dynamic configs that it was made from.
    pub fn live(&self) -> Arc<LiveConfig> {
        self.live.borrow().clone()
    }

    /// The current configuration.
    pub fn config(&self) -> Arc<BrokerConfig> {
        self.live().current().clone()
    }

    /// A function that returns the current configuration, for parts of the node that do not know this type.
    pub fn config_source(&self) -> impl Fn() -> Arc<BrokerConfig> + Send + Sync + use<> {
        let live = self.live.subscribe();
        move || live.borrow().current().clone()
    }

    /// Dynamic configs of a resource, from the metadata log.
    pub fn stored_configs(&self, kind: ResourceKind, name: &str) -> Properties {
        let image = self.image();
        let held = image.config(&ConfigResource::new(kind, name));
        let pairs = held.into_iter().flat_map(|values| values.iter());
        pairs.map(|(key, value)| (key.to_string(), value.to_string())).collect()
    }

    /// The reason and the remedy, if the cluster is too small for an internal topic. `key` is the setting that asks for
    /// `replicas`. The topic's `min.isr` never matters, because a leader asks for no more replicas than it has.
    pub fn lack_of_brokers(&self, key: &str, replicas: i16) -> Option<String> {
        let brokers = self.image().brokers().count();
        usize::try_from(replicas).is_ok_and(|needed| needed > brokers).then(|| {
            format!(
                "it needs {replicas} brokers, and the cluster has {brokers}. Start more brokers, or restart with \
                 {key}={brokers}"
            )
        })
    }

    /// Whether clients can use the consumer group protocol of KIP-848: the cluster's features and the configuration
    /// must allow it.
    pub fn has_consumer_protocol(&self) -> bool {
        self.has_group_protocol("consumer", feature::GROUP_VERSION)
    }

    /// The same for the streams protocol of KIP-1071.
    pub fn has_streams_protocol(&self) -> bool {
        self.has_group_protocol("streams", feature::STREAMS_VERSION)
    }

    fn has_group_protocol(&self, protocol: &str, feature: &str) -> bool {
        let config = self.config();
        let served = config.values().list("group.coordinator.rebalance.protocols");
        self.image().feature(feature) >= 1 && served.iter().any(|name| name == protocol)
    }

    /// Fails unless the cluster's features allow share groups.
    pub fn check_share_groups(&self) -> Result<(), ErrorCode> {
        let is_on = self.image().feature(feature::SHARE_VERSION) >= 1;
        is_on.then_some(()).ok_or(ErrorCode::UnsupportedVersion)
    }

    /// An unfenced broker, and its endpoint on the listener that `peer` uses.
    pub fn endpoint_of<'a>(
        &self,
        peer: &'a Peer,
        image: &'a Image,
        broker: NodeId,
    ) -> Option<(&'a Arc<Broker>, &'a Endpoint)> {
        let (broker, endpoint) = image.reachable(broker, &peer.listener)?;
        Some((broker, self.advertised_endpoint(peer, broker, endpoint)))
    }

    /// The brokers to name to a client, and their endpoints on the listener that `peer` uses.
    pub fn reachable_brokers<'a>(
        &'a self,
        peer: &'a Peer,
        image: &'a Image,
    ) -> impl Iterator<Item = (&'a Arc<Broker>, &'a Endpoint)> {
        let listed = image.listed_brokers(self.node_id, &peer.listener);
        listed.map(|(broker, endpoint)| (broker, self.advertised_endpoint(peer, broker, endpoint)))
    }

    /// The names by which HTTP clients may call this node. A listener without a host registers that of the machine.
    pub fn http_hosts(&self) -> Vec<String> {
        let mut hosts = self.config().http_hosts();
        if let Some(broker) = self.image().broker(self.node_id) {
            hosts.extend(broker.endpoints.iter().map(|endpoint| endpoint.host.to_string()));
        }
        hosts
    }

    /// The endpoint that `peer` is told for `broker`. For this broker it may differ from the registered `endpoint`.
    pub fn advertised_endpoint<'a>(&self, peer: &'a Peer, broker: &Broker, endpoint: &'a Endpoint) -> &'a Endpoint {
        let own = peer.advertised.as_ref().filter(|_| broker.id == self.node_id);
        own.unwrap_or(endpoint)
    }

    /// The broker that responses name as the controller. It can be any broker, because each forwards requests to the
    /// active controller.
    pub fn any_broker(&self, peer: &Peer, image: &Image) -> NodeId {
        let own = image.reachable(self.node_id, &peer.listener);
        let any = own.or_else(|| image.reachable_brokers(&peer.listener).next());
        any.map_or(-1, |(broker, _)| broker.id)
    }
}
