//! Lets code in the same process use a node that serves. This needs no listener and no login.

use crate::api;
use crate::background::{log_cleaner, log_maintenance};
use crate::services::Services;
use crate::session::peer::Peer;
use crate::share_fetch::MemberKey;
use compact_str::CompactString;
use ottla_decisions::metadata::Image;
use ottla_disk::log::{CleanerThrottle, Log};
use ottla_messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use ottla_messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use ottla_messages::{Message, Request};
use ottla_system as system;
use ottla_types::clock::ClockAdvances;
use ottla_types::{NodeId, Offset, PartitionId, PartitionKey, Uuid, topics};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

/// Why a topic was not compacted on request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompactionError {
    #[error("the cleanup.policy of {0} does not include compact")]
    NotCompacted(String),
    #[error("{0}")]
    Failed(String),
}

/// How often, and with which pause, a log is tried that the background cleaner is working on.
const CLEANER_ATTEMPTS: usize = 1_000;
const CLEANER_PAUSE: Duration = Duration::from_millis(5);
/// The member epoch with which a member leaves.
const LEAVE: i32 = -1;

/// Access to a node. It must be used on the node's threads (`Node::run`).
#[derive(Clone)]
pub struct NodeAccess(pub(super) Arc<Services>);

/// One step by which a test advances the clock.
#[derive(Clone)]
pub struct ClockAdvance {
    /// All advances, including this one.
    pub all: ClockAdvances,
    pub by_ms: i64,
    /// Whether compacted logs get a round even if they are not dirty enough, which removes expired tombstones.
    pub compacts_all: bool,
}

impl NodeAccess {
    pub fn id(&self) -> NodeId {
        self.0.metadata.node_id
    }

    /// The metadata that this node has applied.
    pub fn image(&self) -> Arc<Image> {
        self.0.metadata.image()
    }

    pub fn is_active_controller(&self) -> bool {
        self.0.controller.quorum.is_active()
    }

    /// Handles a request in its latest version, with all rights. `None` if it has no response.
    pub async fn ask<Q: Request>(&self, request: Q) -> Option<Q::Answer> {
        let config = self.0.metadata.config();
        let listener = config.broker_listeners().chain(config.controller_listeners()).next();
        let listener = listener.map_or("", |endpoint| &endpoint.listener);
        let peer = Peer::new((Ipv4Addr::LOCALHOST, 0).into(), listener.into(), !config.roles.broker);
        api::answer_own(&self.0, peer, None, &request, i16::MAX)
            .await?
            .read()
            .ok()
    }

    /// Leaves the group in the name of a member, which learns of that as it would after its session timeout. Each
    /// request works only for some types of groups.
    pub async fn evict(&self, group_id: CompactString, member_id: CompactString) -> bool {
        fn is_done(response: Option<impl Message>) -> bool {
            response.is_some_and(|response| response.first_error().is_none())
        }
        let members = vec![MemberIdentity {
            member_id: member_id.clone(),
            ..Default::default()
        }];
        let leave = LeaveGroupRequest {
            group_id: group_id.clone(),
            members,
            ..Default::default()
        };
        let share = ShareGroupHeartbeatRequest {
            group_id: group_id.clone(),
            member_id: member_id.clone(),
            member_epoch: LEAVE,
            ..Default::default()
        };
        let streams = StreamsGroupHeartbeatRequest {
            group_id,
            member_id,
            member_epoch: LEAVE,
            ..Default::default()
        };
        is_done(self.ask(leave).await) || is_done(self.ask(share).await) || is_done(self.ask(streams).await)
    }

    /// The partitions of a fetch session. Each has either the name or the id of its topic.
    pub fn fetch_session(&self, id: i32) -> Vec<(CompactString, Uuid, PartitionId)> {
        let keys = self.0.partitions.sessions.partitions(id).into_iter();
        keys.map(|key| (key.topic, key.topic_id, key.partition)).collect()
    }

    /// The partitions of a share session.
    pub fn share_session(&self, group: CompactString, member: CompactString) -> Vec<PartitionKey> {
        self.0
            .coordinators
            .sharing
            .session_partitions(&MemberKey { group, member })
    }

    /// Does the work that becomes due. The markers of aborted transactions may still be on their way afterwards.
    pub async fn advance_clock(self, advance: ClockAdvance) {
        let coordinators = &self.0.coordinators;
        let config = self.0.metadata.config();
        self.0.process.clock.set_advances(advance.all.clone());
        let interval = config
            .values()
            .int("transaction.abort.timed.out.transaction.cleanup.interval.ms");
        let transactions = coordinators
            .transactions
            .advance(advance.by_ms, i64::from(interval) / 2);
        tokio::join!(coordinators.groups.expire_offsets(), transactions);
        let work = move || {
            let manager = &self.0.partitions.replica_manager;
            let now = self.0.process.clock.now();
            manager.dirs.set_advances(&advance.all);
            for hosted in manager
                .dirs
                .all()
                .iter()
                .filter(|hosted| !topics::is_internal(hosted.log.topic()))
            {
                // A log that fails reports that by itself.
                if hosted.log.roll_if_old(false, now).is_ok() && hosted.log.settings().batches.compacted {
                    let _ = self.compact_log(&hosted.log, advance.compacts_all);
                }
            }
            log_maintenance::apply_retention(manager, now);
        };
        let _ = system::spawn_blocking(work).await;
    }

    /// Lets time pass for the members of groups, as if they had sent no heartbeats.
    pub async fn advance_sessions(self, by_ms: i64) {
        self.0.coordinators.groups.advance_sessions(by_ms).await;
    }

    /// Whether this broker leads the group's partition of `__consumer_offsets`.
    pub fn coordinates(&self, group: &str) -> bool {
        let image = self.image();
        let groups = &self.0.coordinators.groups;
        let partition = groups
            .partition_of(&image, group)
            .and_then(|index| image.topic(groups.topic())?.partition(index));
        partition.is_some_and(|partition| partition.leader == self.id())
    }

    /// Compacts this broker's replicas of these partitions, including their active segments.
    pub async fn compact(self, topic: String, partitions: Vec<PartitionId>) -> Result<(), CompactionError> {
        let work = move || {
            let dirs = &self.0.partitions.replica_manager.dirs;
            let now = self.0.process.clock.now();
            for log in partitions.iter().filter_map(|index| dirs.get(&topic, *index)) {
                if !log.settings().batches.compacted {
                    return Err(CompactionError::NotCompacted(topic));
                }
                log.roll_if_old(true, now)
                    .map_err(|rejection| CompactionError::Failed(rejection.message))?;
                self.compact_log(&log, true).map_err(CompactionError::Failed)?;
            }
            Ok(())
        };
        system::spawn_blocking(work)
            .await
            .map_err(|error| CompactionError::Failed(error.to_string()))?
    }

    /// Runs one round on this thread, if the log is dirty enough or with `always`.
    fn compact_log(&self, log: &Arc<Log>, always: bool) -> Result<(), String> {
        let limits = log_cleaner::limits(&self.0.metadata.config());
        let clock = &self.0.process.clock;
        for _ in 0..CLEANER_ATTEMPTS {
            match log.grab(Offset::MAX, clock.now()) {
                Some(dirty) if always || dirty.is_enough() => {
                    let cleaned = dirty.clean(&limits, &NoThrottle, clock.now());
                    return cleaned.map(drop).map_err(|error| error.to_string());
                }
                Some(_) => return Ok(()),
                None => system::pause(CLEANER_PAUSE),
            }
        }
        Err(format!("{}-{} is busy or damaged", log.topic(), log.partition()))
    }
}

struct NoThrottle;

impl CleanerThrottle for NoThrottle {
    fn moved(&self, _: u64) -> bool {
        true
    }
}
