//! Deletes remote segments: moves the log start, records that the deletion has started, deletes, and records that it
//! has finished.

use crate::quorum::current::CurrentMetadata;
use crate::tiering::{JobError, RemoteLogManager, TieredReplica, blocking};
use ottla_disk::log::Tiering;
use ottla_system::log_limit::RETENTION;
use ottla_system::standard_error::caused_by;
use ottla_tier::catalog::Listed;
use ottla_tier::health::Operation;
use ottla_tier::records::State;
use ottla_tier::retention::{Expiry, NEVER, Retention};
use ottla_types::PartitionKey;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::topics::REMOTE_LOG_METADATA;
use std::collections::BTreeSet;
use std::sync::Arc;
use tracing::{info, warn};

/// `Retention::grace_ms`, in task intervals: ten minutes by default.
const GRACE_INTERVALS: i64 = 20;
/// How many task intervals each broker has for a deleted topic before the next one joins in.
const TURN_INTERVALS: i64 = 2;
/// The segments of one job. Their records must fit into a batch.
const MAX_DELETIONS: usize = 200;

impl RemoteLogManager {
    /// Decides what this broker has to delete now, and schedules the next visit.
    pub(super) fn due_expiry(&self, key: PartitionKey, replica: Option<&TieredReplica>) -> Option<Expiry> {
        let now = self.clock.now();
        let mut retention = Retention {
            grace_ms: self.interval_ms().saturating_mul(GRACE_INTERVALS),
            advances: self.clock.advances(),
            ..Retention::default()
        };
        let Some(TieredReplica {
            partition,
            log,
            state,
            listed,
            remote,
            local_bytes,
            ..
        }) = replica
        else {
            let expiry = retention.expire_all(&self.segments_of_deleted(key)?, now);
            return (!expiry.deletions.is_empty()).then_some(expiry);
        };
        let settings = log.settings();
        if !partition.role().leads {
            return None;
        }
        if settings.delete {
            retention.max_age_ms = Some(settings.retention_ms).filter(|ms| *ms >= 0);
            retention.max_bytes = settings.retention_bytes.try_into().ok();
        }
        let expiry = match settings.tiering {
            Tiering::Off => retention.expire_all(listed, now),
            Tiering::Copying | Tiering::ReadOnly => retention.expire(listed, state, remote, *local_bytes, now),
        };
        log.dir.tiering_due_at(expiry.next);
        if settings.tiering == Tiering::Off && expiry.next != NEVER {
            self.retries.lock().insert(key);
        }
        (expiry.log_start > state.log_start || !expiry.deletions.is_empty()).then_some(expiry)
    }

    /// The segments of a deleted topic, once it is this broker's turn. All brokers take turns, because the former
    /// replicas may be down, or be Kafka's, which try only once.
    fn segments_of_deleted(&self, key: PartitionKey) -> Option<Vec<Listed>> {
        let image = self.services.metadata.published.newest();
        let now = self.clock.uptime();
        let listed = image
            .topic_by_id(key.0)
            .map_or_else(|| self.topic.segments(key), |_| Vec::new());
        if listed.is_empty() {
            self.deleted.lock().remove(&key);
            return None;
        }
        self.retries.lock().insert(key);
        let ids = Vec::from_iter(image.brokers().filter(|broker| !broker.fenced).map(|broker| broker.id));
        let own = ids.iter().position(|id| *id == self.services.metadata.node_id)?;
        let turn = (own + key.1.unsigned_abs() as usize) % ids.len();
        let waited_ms = now - *self.deleted.lock().entry(key).or_insert(now);
        (waited_ms >= self.interval_ms().saturating_mul(TURN_INTERVALS * turn as i64)).then_some(listed)
    }

    pub(super) async fn expire(self: Arc<Self>, key: PartitionKey) -> Result<(), JobError> {
        let Some((decided_at, proposed)) = self.proposed.lock().remove(&key) else {
            return Ok(());
        };
        // More may have become due while the job was waiting.
        self.retries.lock().insert(key);
        // A broker with old metadata could take a new topic for a deleted one, itself for the leader, or apply a limit
        // that was lifted. So it decides again once it has all metadata of that time, and does only what both decisions
        // allow.
        let current = CurrentMetadata {
            quorum: self.services.controller.quorum.clone(),
            published: self.services.metadata.published.clone(),
        };
        if is_switched_on(Rule::ConfirmBeforeExpiry) {
            current.catch_up_with(decided_at).await;
        }
        self.topic.catch_up(key).await?;
        let replica = self.update(key).await?;
        let Some(confirmed) = self.due_expiry(key, replica.as_ref()) else {
            return Ok(());
        };
        let log_start = proposed.log_start.min(confirmed.log_start);
        let ids = BTreeSet::from_iter(proposed.deletions.iter().map(|one| one.segment.id));
        let mut deletions = confirmed.deletions;
        deletions.retain(|one| ids.contains(&one.segment.id));
        deletions.truncate(MAX_DELETIONS);
        let traffic = replica
            .as_ref()
            .map(|replica| replica.partition.traffic.clone())
            .unwrap_or_default();
        if let Some(replica) = replica.filter(|replica| replica.state.log_start < log_start) {
            let partition = &replica.partition;
            let before = replica.state.log_start;
            if !replica.remote.covers(before..log_start) {
                let (topic, index) = (&partition.topic, partition.index);
                warn!(
                    "{topic}-{index} now begins at {log_start}: {REMOTE_LOG_METADATA} has no segments from {before} on. \
                     The previous leader has deleted them, or that topic has lost records"
                );
            }
            let (topic, index) = (partition.topic.clone(), partition.index);
            blocking(move || replica.partition.delete_records(log_start)).await?;
            let (replica, from, to) = (format!("{topic}-{index}"), before, log_start);
            caused_by(
                topic,
                || info!(name: RETENTION, replica, from, to, "Retention deleted remote segments"),
            );
        }
        if let Err(error) = self.claim_store().await {
            traffic.remote.deletions.count(&Err::<(), _>(&error), 0);
            self.tier.noted::<()>(Operation::Delete, Err(error))?;
        }
        let new = deletions.iter().filter(|one| one.state != State::DeleteStarted);
        let new = Vec::from_iter(new.map(|one| &*one.segment));
        self.topic.record(&new, State::DeleteStarted).await?;
        let mut deleted = Vec::new();
        let mut result = Ok(());
        for Listed { segment, .. } in &deletions {
            result = self
                .tier
                .noted(Operation::Delete, self.tier.storage.delete(segment).await);
            traffic.remote.deletions.count(&result, segment.size);
            if result.is_err() {
                break;
            }
            deleted.push(&**segment);
        }
        self.topic.record(&deleted, State::Deleted).await?;
        Ok(result?)
    }
}
