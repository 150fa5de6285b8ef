//! Configuration of this node for the controller: its properties file, overridden by the dynamic configs in the
//! metadata log.

use crate::metadata::{ConfigMap, ConfigResource, Image};
use ottla_config::{BrokerConfig, LiveConfig, Properties, TopicConfig};
use ottla_types::NodeId;
use std::collections::BTreeSet;

/// The current configuration of this node, and the values that the controller derives from it.
pub(super) struct Configuration {
    /// The properties file together with the dynamic configs.
    pub live: LiveConfig,
    /// Defaults for topics that do not override a value.
    pub topic_defaults: TopicConfig,
    /// `min.insync.replicas` from the properties file. Enabling eligible leader replicas starts with this value.
    pub static_min_isr: i32,
}

impl Configuration {
    pub fn new(start: BrokerConfig, image: &Image) -> Configuration {
        let static_min_isr = start.min_insync_replicas();
        let topic_defaults = TopicConfig::new(&start, &Properties::new());
        let live = LiveConfig::new(start);
        let mut configuration = Configuration {
            live,
            topic_defaults,
            static_min_isr,
        };
        configuration.reload(image);
        configuration
    }

    pub fn node_id(&self) -> NodeId {
        self.live.current().node_id
    }

    /// Reloads the configuration if the dynamic configs of this node or of all brokers have changed.
    pub fn update(&mut self, image: &Image, changed: &BTreeSet<ConfigResource>) {
        let own = ConfigResource::broker(self.node_id());
        if changed.contains(&own) || changed.contains(&ConfigResource::all_brokers()) {
            self.reload(image);
        }
    }

    fn reload(&mut self, image: &Image) {
        let stored = |resource| {
            image
                .config(&resource)
                .map(|values| properties(values))
                .unwrap_or_default()
        };
        let for_all = stored(ConfigResource::all_brokers());
        let for_this = stored(ConfigResource::broker(self.node_id()));
        // Ignore invalid values. The broker ignores them too, and logs them.
        self.live = self.live.with(&for_all, &for_this).config;
        self.topic_defaults = TopicConfig::new(self.live.current(), &Properties::new());
    }
}

/// Converts values from the metadata image to `Properties`.
pub(super) fn properties(values: &ConfigMap) -> Properties {
    values
        .iter()
        .map(|(name, value)| (name.to_string(), value.to_string()))
        .collect()
}
