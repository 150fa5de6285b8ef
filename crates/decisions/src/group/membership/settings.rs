//! Where the settings of a group come from: its own dynamic configs, and the broker's configuration.

use crate::metadata::{ConfigMap, ConfigResource, CoordinatorInputs, ResourceKind};
use compact_str::CompactString;
use ottla_config::values::Values;
use ottla_config::{BrokerConfig, Properties, group};
use std::sync::Arc;

/// The configurations from which a group's settings were read. They are kept to notice a change.
#[derive(Debug)]
pub struct SettingsSource {
    broker: Arc<BrokerConfig>,
    /// The group's own dynamic configs, if it has any.
    own: Option<Arc<ConfigMap>>,
}

impl SettingsSource {
    pub fn of(id: &CompactString, world: &CoordinatorInputs) -> SettingsSource {
        SettingsSource {
            broker: world.config.clone(),
            own: own(id, world).cloned(),
        }
    }

    /// The values of all group keys. `None` if the group's own configs are invalid.
    pub fn values(&self) -> Option<Values> {
        let own = self.own.iter().flat_map(|own| own.iter());
        let given: Properties = own.map(|(key, text)| (key.to_string(), text.to_string())).collect();
        group::effective(&self.broker, &given).ok()
    }

    /// Returns a function that looks up an integer by its group key. The group's own configs override the broker's; if
    /// they are invalid, the broker's apply.
    pub fn integers(&self) -> impl Fn(&str) -> i32 + use<> {
        let values = self.values();
        let broker = self.broker.clone();
        move |name: &str| match &values {
            Some(values) => values.int(name),
            None => broker.values().int(&format!("group.{name}")),
        }
    }

    /// Whether nothing has changed. A changed configuration is a new `Arc`, so comparing pointers is enough.
    pub fn is_current(&self, id: &CompactString, world: &CoordinatorInputs) -> bool {
        let same = match (&self.own, own(id, world)) {
            (None, None) => true,
            (Some(ours), Some(theirs)) => Arc::ptr_eq(ours, theirs),
            _ => false,
        };
        same && Arc::ptr_eq(&self.broker, &world.config)
    }
}

fn own<'a>(id: &CompactString, world: &'a CoordinatorInputs) -> Option<&'a Arc<ConfigMap>> {
    world
        .image
        .config(&ConfigResource::new(ResourceKind::Group, id.clone()))
}
