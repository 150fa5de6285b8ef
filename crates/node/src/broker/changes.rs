//! Applies changes of the cluster's metadata to this broker, before requests see the new metadata.
//!
//! The order is: the configuration of this node, the partitions and their logs, the fetchers, and the coordinators.
//! Each of them relies on those before it.

use crate::broker::absolute;
use crate::fetcher::Fetchers;
use crate::quorum::observer::ImageListener;
use crate::services::Services;
use ottla_config::{BrokerConfig, LiveConfig, Properties};
use ottla_decisions::metadata::{Changes, ConfigResource, Image, LeaderRecovery, feature};
use ottla_security::tls;
use ottla_types::PartitionKey;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tracing::warn;

/// Receives each change of the metadata and passes it to the parts of this broker.
pub struct Changed {
    services: Arc<Services>,
    fetchers: Arc<Fetchers>,
    /// Whether the logs are open, so that partitions can be given their roles.
    hosts: AtomicBool,
}

impl Changed {
    /// Also marks the cordoned log dirs from the configuration file. Partitions are left alone until `host` is called.
    pub fn new(services: Arc<Services>, fetchers: Arc<Fetchers>) -> Changed {
        let changed = Changed {
            services,
            fetchers,
            hosts: AtomicBool::new(false),
        };
        changed.cordon(&changed.services.metadata.config());
        changed
    }

    /// Called once the logs are open. From the next change on, which must cover the whole image, partitions follow the
    /// metadata.
    pub fn host(&self) {
        let image = self.services.metadata.image();
        let now = self.services.process.clock.now();
        self.services
            .partitions
            .replica_manager
            .delete_removed_partitions(&image, now);
        self.hosts.store(true, Ordering::Release);
    }

    /// Marks the log dirs that get no new partitions (KIP-1066).
    fn cordon(&self, config: &BrokerConfig) {
        let cordoned = config.cordoned_log_dirs().iter().map(|path| absolute(path));
        self.services.partitions.replica_manager.dirs.set_cordoned(cordoned);
    }

    /// Counts new unclean leader elections. The published image is still the previous one, so the two can be compared.
    fn count_unclean_elections(&self, image: &Image, changes: &Changes) {
        let before = self.services.metadata.image();
        let is_unclean = |(topic, index): &&PartitionKey| {
            let recovers = |image: &Image| {
                let partition = image.partition(*topic, *index);
                partition.is_some_and(|partition| partition.leader_recovery == LeaderRecovery::Recovering)
            };
            recovers(image) && !recovers(&before)
        };
        let count = changes.partitions.iter().filter(is_unclean).count();
        self.services
            .metadata
            .unclean_elections
            .fetch_add(count as u64, Ordering::Relaxed);
    }

    /// Applies the dynamic configs for all brokers and for this broker on top of the configuration file.
    fn update_config(&self, image: &Image) -> Arc<LiveConfig> {
        let stored = |resource: ConfigResource| -> Properties {
            let held = image.config(&resource);
            let pairs = held.into_iter().flat_map(|values| values.iter());
            pairs
                .map(|(name, value)| (name.to_string(), value.to_string()))
                .collect()
        };
        let for_all = stored(ConfigResource::all_brokers());
        let for_this = stored(ConfigResource::broker(self.services.metadata.node_id));
        let update = self.services.metadata.live().with(&for_all, &for_this);
        update.warnings.iter().for_each(|warning| warn!("{warning}"));
        let live = Arc::new(update.config);
        // Key stores are read again even if only the files have changed, because setting the same location again asks
        // for that. At a start, this replaces the stores from the configuration file with those that were set last.
        let _turn = self.services.security.reading_stores.lock();
        let refused = tls::read_stores(live.current(), self.hosts.load(Ordering::Acquire))
            .unwrap_or_else(|error| vec![error.to_string()]);
        refused
            .iter()
            .map(|reason| live.current().printable_reason("ssl.", reason))
            .for_each(|reason| warn!("{reason}; the previous settings stay in use"));
        self.cordon(live.current());
        self.services.request_log.configure(live.current());
        self.services.metadata.live.send_replace(live.clone());
        live
    }
}

impl ImageListener for Changed {
    fn on_change(&self, image: &Arc<Image>, changes: &Changes) {
        self.count_unclean_elections(image, changes);
        let (metadata, uptime) = (&self.services.metadata, self.services.process.clock.uptime());
        metadata
            .membership_times
            .note_change(&metadata.image(), image, changes, uptime);
        let own = [
            ConfigResource::all_brokers(),
            ConfigResource::broker(self.services.metadata.node_id),
        ];
        // The configuration comes first, because it has the defaults for the settings of the logs.
        let live = if own.iter().any(|resource| changes.configs.contains(resource)) {
            self.update_config(image)
        } else {
            self.services.metadata.live()
        };
        if !self.hosts.load(Ordering::Acquire) {
            return;
        }
        let now = self.services.process.clock.now();
        self.services
            .partitions
            .replica_manager
            .apply(image, changes, &live, now);
        self.fetchers.follow(image, changes);
        if let Some(tier) = self.services.partitions.replica_manager.brokers.tier() {
            tier.follow(image, changes);
        }
        // Coordinators come after the partitions, because they load their state from the partitions that this broker
        // leads now.
        self.services.coordinators.groups.follow(image, changes);
        self.services.coordinators.transactions.follow(image, changes);
        self.services.coordinators.shares.follow(image, changes);
        if image.feature(feature::SHARE_VERSION) < 1 {
            self.services.coordinators.sharing.close_all_sessions();
        }
    }
}
