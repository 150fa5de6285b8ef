//! Creates `__remote_log_metadata`, writes its records, and reads them into the `Catalog`.
//!
//! Each broker reads all partitions, so a new leader or replica knows its segments at once. The catalog changes only by
//! what is read, also after this broker's own writes.

use crate::broker_pool::User;
use crate::broker_pool::partitions::{Leader, PartitionClient};
use crate::replication::tier::Tier;
use crate::services::Services;
use ottla_client::client::partitions::{EARLIEST, LATEST};
use ottla_client::client::producer::partitioner;
use ottla_client::client::requests;
use ottla_client::client::requests::CONSUMER;
use ottla_disk::storage::replace::replace;
use ottla_messages::create_topics_request::CreateTopicsRequest;
use ottla_records::batch::batches;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::{Codec, Compression};
use ottla_system::blocking::may_take_long;
use ottla_system::locks::Mutex;
use ottla_system::spawn_blocking;
use ottla_tier::catalog::{Catalog, Listed};
use ottla_tier::health::Operation;
use ottla_tier::records::{self, State};
use ottla_tier::segment::RemoteSegment;
use ottla_types::clock::milliseconds;
use ottla_types::topics::REMOTE_LOG_METADATA;
use ottla_types::{ErrorCode, Offset, PartitionId, PartitionKey};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::time::sleep;

/// A cache in the first log dir. Kafka ignores it, and it may be deleted.
const SNAPSHOT: &str = "remote-log-metadata-snapshot";
const RECORDS_PER_SNAPSHOT: usize = 20_000;
/// The pause after a round that has failed.
const RETRY_MS: i64 = 250;
/// Shorter failures are normal while brokers start and stop.
const WARN_AFTER_MS: i64 = 15_000;
const MAX_BATCH_BYTES: usize = 16 << 20;

/// Kafka's TopicBasedRemoteLogMetadataManager.
pub struct MetadataTopic {
    services: Arc<Services>,
    tier: Arc<Tier>,
    pub client: PartitionClient,
    /// The partitions that were read to their end since the start.
    loaded: Mutex<BTreeSet<PartitionId>>,
    records_since_snapshot: AtomicUsize,
}

impl MetadataTopic {
    pub fn open(services: Arc<Services>, tier: Arc<Tier>) -> MetadataTopic {
        let snapshot = may_take_long(|| Catalog::from_snapshot(&std::fs::read(snapshot_path(&services)?).ok()?));
        *tier.catalog.lock() = snapshot.unwrap_or_default();
        MetadataTopic {
            client: PartitionClient {
                user: User::Tiering,
                pool: services.brokers.clone(),
                replicas: services.partitions.replicas.clone(),
            },
            services,
            tier,
            loaded: Mutex::default(),
            records_since_snapshot: AtomicUsize::new(0),
        }
    }

    /// Nothing may be decided for a partition before this is so.
    pub fn is_loaded(&self, key: PartitionKey) -> bool {
        self.loaded.lock().contains(&self.index_for(key))
    }

    /// Sorted by id.
    pub fn segments(&self, key: PartitionKey) -> Vec<Listed> {
        self.tier.catalog.lock().segments(key).cloned().collect()
    }

    /// Reads all that is committed about a partition.
    pub async fn catch_up(&self, key: PartitionKey) -> Result<(), ErrorCode> {
        self.read_from(&[self.leader(self.index_for(key))?]).await
    }

    /// Records a new state for segments of one partition, and reads it back.
    pub async fn record(&self, segments: &[&RemoteSegment], state: State) -> Result<(), ErrorCode> {
        let Some(first) = segments.first() else { return Ok(()) };
        let mut batch = BatchBuilder::new(BatchSpec::default());
        let now = self.services.process.clock.now();
        for segment in segments {
            let value = records::encode(segment, state, self.services.metadata.node_id, now);
            batch.push(now, None, Some(&value), &[]);
        }
        let leader = self.leader(self.index_for(first.key()))?;
        let written = self
            .client
            .produce(leader, batch.finish(Compression::of(Codec::None)))
            .await;
        if let Err(
            error @ (ErrorCode::TopicAuthorizationFailed | ErrorCode::NotEnoughReplicas | ErrorCode::InvalidRecord),
        ) = written
        {
            let operation = if matches!(state, State::CopyStarted | State::Copied) {
                Operation::Copy
            } else {
                Operation::Delete
            };
            self.tier.note_problem(
                operation,
                format!("{REMOTE_LOG_METADATA} cannot be written: {}", error.name()),
            );
        }
        written?;
        self.read_from(&[leader]).await
    }

    /// Reads what other brokers have recorded, once in each task interval.
    pub async fn follow(&self) {
        let clock = &self.services.process.clock;
        let mut failing_since = None;
        loop {
            let mut pause_ms = self.services.metadata.config().remote_task_interval_ms();
            if let Err(problem) = self.read_all().await {
                if clock.uptime() - *failing_since.get_or_insert(clock.uptime()) >= WARN_AFTER_MS {
                    self.tier
                        .note_problem(Operation::Metadata, format!("{REMOTE_LOG_METADATA} {problem}"));
                }
                pause_ms = pause_ms.min(RETRY_MS);
            } else {
                failing_since = None;
                let _ = self.tier.noted(Operation::Metadata, Ok(()));
            }
            self.store_snapshot(RECORDS_PER_SNAPSHOT).await;
            sleep(milliseconds(pause_ms)).await;
        }
    }

    async fn read_all(&self) -> Result<(), String> {
        let wanted = self.tier.settings.metadata_topic.partitions;
        let found = self
            .services
            .metadata
            .image()
            .topic(REMOTE_LOG_METADATA)
            .map(|topic| topic.partitions().len());
        match found {
            None => return Err(format!("cannot be created: {}", self.create().await)),
            Some(found) if found != wanted as usize => {
                return Err(format!(
                    "has {found} partitions, but remote.log.metadata.topic.num.partitions is {wanted}"
                ));
            }
            Some(_) => {}
        }
        let mut leaders = Vec::new();
        let mut result = Ok(());
        for index in 0..wanted {
            result = result.and(self.leader(index).map(|leader| leaders.push(leader)));
        }
        leaders.sort_by_key(|leader| leader.broker);
        let by_broker = Vec::from_iter(leaders.chunk_by(|one, next| one.broker == next.broker));
        for leaders in by_broker {
            result = result.and(self.read_from(leaders).await);
        }
        result.map_err(|error| format!("cannot be read: {}", error.name()))
    }

    /// Reads partitions of one broker to their ends.
    async fn read_from(&self, leaders: &[Leader]) -> Result<(), ErrorCode> {
        let before = Vec::from_iter(leaders.iter().map(|leader| self.position(*leader)));
        // Unlike a fetch, this fails while a new leader's high watermark is behind (KIP-207).
        let ends = self.client.offsets(leaders, CONSUMER, LATEST).await?;
        let mut result = Ok(());
        for ((leader, end), before) in leaders.iter().zip(ends).zip(before) {
            result = result.and(async { self.read_to(*leader, before, end?).await }.await);
        }
        result
    }

    async fn read_to(&self, leader: Leader, before: Offset, end: Offset) -> Result<(), ErrorCode> {
        if end < before {
            // The partition has lost records, and the next ones get their offsets.
            self.tier.catalog.lock().positions.insert(leader.key, end);
        }
        while let Some(position) = Some(self.position(leader)).filter(|position| *position < end) {
            match self.client.fetch(leader, position).await {
                Err(ErrorCode::OffsetOutOfRange) => {
                    let start = self.client.offset(leader, CONSUMER, EARLIEST).await?;
                    self.tier
                        .catalog
                        .lock()
                        .positions
                        .entry(leader.key)
                        .and_modify(|known| *known = start.max(*known))
                        .or_insert(start);
                }
                fetched => self.apply(leader.key, &fetched?),
            }
            if self.position(leader) <= position {
                return Err(ErrorCode::CorruptMessage);
            }
        }
        self.note_loaded(leader.key.1);
        Ok(())
    }

    /// Several jobs may have fetched the same batches.
    fn apply(&self, source: PartitionKey, fetched: &[u8]) {
        for batch in batches(fetched).take_while(|batch| batch.is_intact()) {
            let mut catalog = self.tier.catalog.lock();
            let position = catalog.positions.entry(source).or_default();
            if batch.header.next_offset() <= *position {
                continue;
            }
            *position = batch.header.next_offset();
            // Any client may have written a record, so one that makes no sense must not stop the others.
            let _ = batch.for_each_record(MAX_BATCH_BYTES, |record| {
                let changed = record
                    .value
                    .and_then(records::decode)
                    .and_then(|event| catalog.apply(event));
                changed.inspect(|key| self.tier.visits.push(*key));
                self.records_since_snapshot.fetch_add(1, Ordering::Relaxed);
                true
            });
        }
    }

    fn note_loaded(&self, index: PartitionId) {
        if !self.loaded.lock().insert(index) {
            return;
        }
        let catalog = self.tier.catalog.lock();
        catalog
            .keys()
            .filter(|key| self.index_for(*key) == index)
            .for_each(|key| self.tier.visits.push(key));
    }

    /// Does nothing before this many records were read since the last snapshot.
    pub async fn store_snapshot(&self, min_records: usize) {
        if self.records_since_snapshot.load(Ordering::Relaxed) >= min_records
            && let Some(path) = snapshot_path(&self.services)
        {
            self.records_since_snapshot.store(0, Ordering::Relaxed);
            let catalog = self.tier.catalog.lock().clone();
            // After an error, the next start only reads more.
            let _ = spawn_blocking(move || replace(&path, &catalog.to_snapshot(), false)).await;
        }
    }

    /// Returns why the topic is not there yet.
    async fn create(&self) -> String {
        let settings = &self.tier.settings.metadata_topic;
        let configs = [
            ("cleanup.policy", "delete".into()),
            ("min.insync.replicas", settings.min_isr.to_string()),
            ("remote.storage.enable", "false".into()),
            ("retention.ms", settings.retention_ms.to_string()),
        ];
        let topic = requests::new_topic(
            REMOTE_LOG_METADATA,
            settings.partitions,
            settings.replication_factor,
            configs,
        );
        let request = CreateTopicsRequest {
            topics: vec![topic],
            ..CreateTopicsRequest::default()
        };
        let response = self.services.controller.channel.create_topics(request).await.ok();
        let refusal = response.and_then(|mut response| response.topics.pop()?.error_message);
        let key = "rlmm.config.remote.log.metadata.topic.replication.factor";
        let lack = self.services.metadata.lack_of_brokers(key, settings.replication_factor);
        lack.or(refusal.map(String::from))
            .unwrap_or_else(|| "the controller has not confirmed it yet".into())
    }

    fn index_for(&self, key: PartitionKey) -> PartitionId {
        let partitions = self.tier.settings.metadata_topic.partitions as usize;
        partitioner::of_key(&records::partitioning_key(key), partitions) as PartitionId
    }

    /// Fails if the topic has another number of partitions than configured, because the records would not be found.
    fn leader(&self, index: PartitionId) -> Result<Leader, ErrorCode> {
        let image = self.services.metadata.image();
        let wanted = self.tier.settings.metadata_topic.partitions;
        let topic = image
            .topic(REMOTE_LOG_METADATA)
            .filter(|topic| topic.partitions().len() == wanted as usize);
        Leader::of(&image, (topic.ok_or(ErrorCode::UnknownTopicOrPartition)?.id, index))
    }

    fn position(&self, leader: Leader) -> Offset {
        self.tier
            .catalog
            .lock()
            .positions
            .get(&leader.key)
            .copied()
            .unwrap_or(0)
    }
}

fn snapshot_path(services: &Services) -> Option<PathBuf> {
    let first = services.partitions.replica_manager.dirs.dirs().first()?;
    first.is_online().then(|| first.path().join(SNAPSHOT))
}
