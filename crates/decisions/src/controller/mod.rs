//! The controller turns requests into metadata records.
//!
//! A command does not change any state (`&self`). It returns an `Outcome`: the records to append, the notes to
//! remember, and the reply to send once the records are durable. State changes only when the records and notes are
//! applied, so a failed write leaves no trace.
//!
//! Each of the other files adds the commands for one subject to `Controller`. `topics.rs` is a typical one. Every
//! change of a partition's leader, ISR or replicas goes through `change.rs`.

mod acls;
mod bootstrap;
mod brokers;
mod change;
mod configs;
mod configuration;
mod controllers;
mod create_partitions;
mod delete_topics;
mod directories;
mod elections;
pub mod events;
mod features;
mod heartbeats;
mod isr;
mod log_offers;
mod names;
mod placement;
mod producer_ids;
mod quotas;
mod random;
mod reassign;
mod refusal;
mod restarts;
mod scram;
#[cfg(test)]
mod testing;
mod tokens;
mod topics;

pub use heartbeats::Note;
pub use ottla_types::topics::{InvalidTopicName, check_topic_name};
pub use placement::{UsableBroker, place};
pub use random::Random;
pub use refusal::Refusal;

use crate::controller::configuration::Configuration;
use crate::controller::heartbeats::Heartbeats;
use crate::controller::names::Collisions;
use crate::controller::restarts::Restarts;
use crate::controller::tokens::Signatures;
use crate::metadata::{
    Changes, ConfigResource, Image, MetadataRecord, MetadataVersion, Replay, ReplayError, VersionRange,
};
use compact_str::CompactString;
use ottla_config::BrokerConfig;
use ottla_types::clock::Uptime;
use ottla_types::{LeaderEpoch, NodeId, Offset, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A command that needs more records than this is refused. It is also the largest number of records in one batch.
pub const MAX_RECORDS_PER_COMMAND: usize = 10_000;

/// Result of a command: its records and its reply.
#[derive(Debug)]
pub struct Outcome<R> {
    /// Metadata records to append to the log and then to apply.
    pub records: Vec<MetadataRecord>,
    /// Whether all records must take effect together or not at all. Otherwise they may be split into several batches.
    pub atomic: bool,
    /// Whether the quorum's voter set must be written to the log before the records, as an upgrade of kraft.version to
    /// 1 requires.
    pub upgrades_quorum: bool,
    /// State that is not in the log. It is lost when another controller takes over.
    pub notes: Vec<Note>,
    /// The client that has asked for the change, for the log. Commands leave this to their caller.
    pub actor: Option<events::Actor>,
    /// The response. It may be sent only after the records are durable.
    pub reply: R,
}

impl<R> Outcome<R> {
    /// An outcome whose records may be split into several batches.
    pub fn of(records: Vec<MetadataRecord>, reply: R) -> Outcome<R> {
        Outcome {
            records,
            atomic: false,
            upgrades_quorum: false,
            notes: Vec::new(),
            actor: None,
            reply,
        }
    }

    /// An outcome that changes nothing, such as a refusal.
    pub fn reply(reply: R) -> Outcome<R> {
        Outcome::of(Vec::new(), reply)
    }

    fn atomic(self) -> Outcome<R> {
        Outcome { atomic: true, ..self }
    }

    /// Keeps only the reply, for requests with `validate_only`.
    fn without_records(mut self) -> Outcome<R> {
        self.records.clear();
        self
    }

    /// Converts the reply and keeps everything else.
    pub fn map<S>(self, convert: impl FnOnce(R) -> S) -> Outcome<S> {
        Outcome {
            records: self.records,
            atomic: self.atomic,
            upgrades_quorum: self.upgrades_quorum,
            notes: self.notes,
            actor: self.actor,
            reply: convert(self.reply),
        }
    }
}

/// Time and randomness. Commands get them as input, so that tests can repeat a run exactly.
pub struct Moment<'a> {
    /// Monotonic time, for broker sessions.
    pub now: Uptime,
    /// Wall-clock time, for the timestamps of delegation tokens.
    pub date: Timestamp,
    pub random: &'a mut Random,
}

/// An operation that a command asks `Rights` about. These are the ACL operations of the same names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Create,
    Delete,
    Describe,
    DescribeConfigs,
    Alter,
    AlterConfigs,
}

/// Tells what the caller is authorized to do. Commands ask it for each topic or resource, because a request can be
/// allowed for some and denied for others.
pub trait Rights: Send + Sync {
    fn topic(&self, action: Action, name: &str) -> bool;
    fn resource(&self, action: Action, resource: &ConfigResource) -> bool;
}

/// Allows everything: for the broker's own requests, and for clusters without an authorizer.
pub struct AllRights;

impl Rights for AllRights {
    fn topic(&self, _: Action, _: &str) -> bool {
        true
    }

    fn resource(&self, _: Action, _: &ConfigResource) -> bool {
        true
    }
}

/// The caller's quota for creating and deleting partitions (KIP-599).
pub trait Permits: Send + Sync {
    /// Takes this number of partitions from the quota, or refuses.
    fn take(&self, partitions: usize) -> Result<(), Refusal>;
}

/// Never refuses: for callers without a quota.
pub struct AllPermits;

impl Permits for AllPermits {
    fn take(&self, _: usize) -> Result<(), Refusal> {
        Ok(())
    }
}

/// The caller of a command, and the version of the request.
pub struct Caller<'a> {
    pub version: i16,
    /// The principal, written `Type:name`.
    pub principal: &'a str,
    pub rights: &'a dyn Rights,
    /// Limits how many partitions the caller may create and delete.
    pub permits: &'a dyn Permits,
    /// Whether a broker forwarded the request. That broker has already checked what only a broker can check.
    pub forwarded: bool,
}

impl Caller<'_> {
    /// A caller with all rights and no quota. Its requests count as forwarded.
    pub fn any(version: i16) -> Caller<'static> {
        Caller {
            version,
            principal: "User:ANONYMOUS",
            rights: &AllRights,
            permits: &AllPermits,
            forwarded: true,
        }
    }
}

/// Facts about the cluster and this node that are not in the configuration.
pub struct ControllerSettings {
    /// A broker that registers with another cluster id is refused.
    pub cluster_id: CompactString,
    /// Supported feature levels, including `metadata.version` and `kraft.version`.
    pub features: BTreeMap<CompactString, VersionRange>,
    pub quorum: QuorumFacts,
    /// Lower ids were handed out before a test has reset the metadata.
    pub min_producer_id: i64,
}

/// The state of the metadata quorum that the controller needs. Control records hold it, so the image does not have it.
#[derive(Default)]
pub struct QuorumFacts {
    /// The finalized `kraft.version`.
    pub kraft_version: i16,
    /// Why `kraft.version` cannot be raised at the moment.
    pub why_no_upgrade: Option<String>,
    /// The ids in the latest voter set, which may not be committed yet.
    pub voters: Vec<NodeId>,
}

/// The active controller: the metadata image, and the state besides it that commands need. It is the counterpart of the
/// managers in Kafka's `QuorumController`.
///
/// The caller runs one command at a time. It appends the records of the `Outcome`, passes them to `apply` and the notes
/// to `remember`, and sends the reply once the records are durable.
pub struct Controller {
    settings: ControllerSettings,
    configuration: Configuration,
    /// The image with all appended records, including those that are not durable yet.
    replay: Replay,
    heartbeats: Heartbeats,
    restarts: Restarts,
    /// Finds existing topics whose names differ from a new one only in `.` and `_`.
    collisions: Collisions,
    /// Finds delegation tokens by their HMAC.
    signatures: Signatures,
    /// Offset of the next record.
    end: Offset,
}

impl Controller {
    /// Continues from the replayed log, with `end` as the next offset. Every unfenced broker starts a new session at
    /// `now`.
    pub fn new(
        settings: ControllerSettings,
        config: BrokerConfig,
        replay: Replay,
        (end, now): (Offset, Uptime),
    ) -> Controller {
        let image = replay.image();
        let mut collisions = Collisions::default();
        image.topics().for_each(|topic| collisions.insert(&topic.name));
        let heartbeats = Heartbeats::new(image, now);
        let restarts = Restarts::new(image, now);
        let configuration = Configuration::new(config, image);
        let signatures = Signatures::of(configuration.live.current(), image);
        Controller {
            settings,
            configuration,
            replay,
            heartbeats,
            restarts,
            collisions,
            signatures,
            end,
        }
    }

    /// The metadata that commands decide on. It may contain records that are not durable yet.
    pub fn image(&self) -> &Image {
        self.replay.image()
    }

    pub fn settings(&self) -> &ControllerSettings {
        &self.settings
    }

    /// The offset that the next record will get.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Applies records that were appended at this offset.
    pub fn apply(
        &mut self,
        base_offset: Offset,
        epoch: LeaderEpoch,
        records: &[MetadataRecord],
    ) -> Result<(), ReplayError> {
        for (offset, record) in (base_offset..).zip(records) {
            self.replay.apply(offset, epoch, record)?;
            self.heartbeats.apply(offset, record);
            self.restarts.apply(record, self.replay.image());
            self.signatures.apply(self.configuration.live.current(), record);
            self.end = offset + 1;
        }
        Ok(())
    }

    /// Takes over the state of the quorum, and moves past the control records that it has appended. `end` is the end of
    /// the log.
    pub fn follow_quorum(&mut self, quorum: QuorumFacts, end: Offset, epoch: LeaderEpoch) {
        self.settings.quorum = quorum;
        if end > self.end {
            self.replay.passed(end - 1, epoch);
            self.end = end;
        }
    }

    /// Saves memory by sharing the topics with the committed image, if that has caught up.
    pub fn share_topics(&mut self, committed: &Image) {
        self.replay.share_topics(committed);
    }

    /// Applies a note. The records of the same outcome must have been applied before.
    pub fn remember(&mut self, note: &Note) {
        match note {
            Note::Displaced { now, displaced } => self.restarts.remember(*now, displaced),
            _ => self.heartbeats.remember(note, self.end - 1),
        }
    }

    /// Returns the image with all records applied so far. Callers wait until those records are durable before they use
    /// it.
    pub fn publish(&mut self) -> (Arc<Image>, Changes) {
        let (image, changes) = self.replay.publish();
        changes
            .topics_deleted
            .iter()
            .for_each(|topic| self.collisions.remove(&topic.name));
        for id in &changes.topics_created {
            if let Some(topic) = image.topic_by_id(*id) {
                self.collisions.insert(&topic.name);
            }
        }
        self.configuration.update(&image, &changes.configs);
        (image, changes)
    }

    fn config(&self) -> &BrokerConfig {
        self.configuration.live.current()
    }

    /// The finalized metadata.version, or the lowest supported one until the bootstrap records are applied.
    fn level(&self) -> MetadataVersion {
        self.image().metadata_version().unwrap_or(MetadataVersion::MINIMUM)
    }

    /// Whether the broker is registered, unfenced and not in controlled shutdown.
    fn is_active(&self, broker: NodeId) -> bool {
        self.image().broker(broker).is_some_and(|broker| broker.is_active())
    }

    /// The topic's `unclean.leader.election.enable`, or else the default from this node's configuration.
    fn unclean_election_allowed(&self, topic: &str) -> bool {
        match self.image().topic_value(topic, "unclean.leader.election.enable") {
            Some(value) => value.eq_ignore_ascii_case("true"),
            None => self.configuration.topic_defaults.unclean_leader_election,
        }
    }

    /// Refuses a command that would write too many records at once, as Kafka does.
    fn bounded(records: usize) -> Result<(), Refusal> {
        if records <= MAX_RECORDS_PER_COMMAND {
            Ok(())
        } else {
            Err(Refusal::too_large())
        }
    }
}
