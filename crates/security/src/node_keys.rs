//! What a node has loaded for its listeners. It outlives changes of the configuration.

use crate::oauth::issuer::Issuers;
use crate::oauth::token_cache::TokenCaches;
use crate::tls;
use ottla_config::broker::KeyCache;
use ottla_config::{BrokerConfig, ConfigError};
use ottla_system::may_take_long;
use ottla_tls::Stores;
use std::any::Any;
use std::sync::Arc;

#[derive(Debug, Default)]
pub struct NodeKeys {
    /// Keys and certificates for TLS. Empty until they are read.
    pub stores: Arc<Stores>,
    /// Public keys of OAuth identity providers, for checking the tokens of clients.
    pub issuers: Issuers,
    /// OAuth tokens with which this node logs in to other nodes.
    pub token_caches: TokenCaches,
}

impl NodeKeys {
    pub fn of(config: &BrokerConfig) -> &NodeKeys {
        let cache: &dyn Any = config.key_cache.get_or_init(|| Box::<NodeKeys>::default()).as_ref();
        cache.downcast_ref().expect("only this function fills the cache")
    }
}

impl KeyCache for NodeKeys {
    fn check_stores(&self, next: &BrokerConfig) -> Result<(), ConfigError> {
        let listeners = tls::listener_settings(next)?;
        may_take_long(|| self.stores.check(listeners)).map_err(|error| ConfigError::Invalid(error.to_string()))
    }
}
