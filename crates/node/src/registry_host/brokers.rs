//! Carries the registry's Kafka requests: to this broker's own handlers, and through the inter-broker listener to
//! others.

use crate::api;
use crate::broker_pool::User;
use crate::services::Services;
use crate::session::peer::Peer;
use ottla_client::hosting::{BoxFuture, Host, RegistryLimits};
use ottla_config::registry::{CLIENT_ID, MAX_BYTES, MAX_SUBJECT_BYTES};
use ottla_messages::create_topics_request::CreatableTopic;
use ottla_system::locks::Mutex;
use ottla_types::protocol::any_request::{AnyAnswer, AnyRequest};
use ottla_types::{NodeId, Timestamp};
use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

pub struct Brokers {
    services: Arc<Services>,
}

impl Brokers {
    pub fn new(services: Arc<Services>) -> Brokers {
        Brokers { services }
    }

    async fn ask_here(&self, version: i16, request: &dyn AnyRequest) -> io::Result<AnyAnswer> {
        let listener = self.services.metadata.config().inter_broker_listener.as_str().into();
        let peer = Peer::new((Ipv4Addr::LOCALHOST, 0).into(), listener, false);
        let answer = api::answer_own(&self.services, peer, Some(CLIENT_ID), request, version).await;
        answer.ok_or_else(|| io::Error::other("it sent no response"))
    }
}

impl Host for Brokers {
    fn id(&self) -> NodeId {
        self.services.metadata.node_id
    }

    fn now(&self) -> Timestamp {
        self.services.process.clock.now()
    }

    fn internal_replication_factor(&self) -> i16 {
        // Such a cluster does not survive the loss of this node anyway, and may never get more brokers.
        if self.services.controller.quorum.is_only_voter() {
            return 1;
        }
        let factor = self
            .services
            .metadata
            .config()
            .values()
            .int("offsets.topic.replication.factor");
        i16::try_from(factor).unwrap_or(i16::MAX)
    }

    fn registry_limits(&self) -> RegistryLimits {
        let config = self.services.metadata.config();
        let setting = |key| usize::try_from(config.values().optional_long(key)?).ok();
        let default = ottla_system::memory_budget(1 << 30);
        let max_bytes = setting(MAX_BYTES).unwrap_or(default);
        RegistryLimits {
            max_bytes,
            max_subject_bytes: setting(MAX_SUBJECT_BYTES).unwrap_or(max_bytes / 8),
            // Lowering the setting must not make the existing schemas unreadable.
            max_loaded_bytes: max_bytes.max(default).saturating_mul(2),
        }
    }

    fn ask<'a>(
        &'a self,
        broker: NodeId,
        version: i16,
        request: &'a dyn AnyRequest,
    ) -> BoxFuture<'a, io::Result<AnyAnswer>> {
        if broker == self.id() {
            Box::pin(self.ask_here(version, request))
        } else {
            Box::pin(self.services.brokers.ask_in(User::Registry, broker, version, request))
        }
    }

    fn used_ids(&self) -> Option<&Mutex<BTreeMap<i32, u128>>> {
        self.services.process.resets.as_ref().map(|resets| &resets.schemas)
    }

    fn create_topic(&self, topic: CreatableTopic) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(self.services.controller.ensure_topic(topic))
    }
}
