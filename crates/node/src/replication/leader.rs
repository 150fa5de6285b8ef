//! The leader's view of its followers: which are in sync, and up to which offset records are committed.
//!
//! This file uses no clock, log or socket: it takes requests and responses, and returns offsets and proposals for the
//! controller. The ISR changes only when the controller confirms it. Until then, records must reach the members of both
//! the old and the new ISR.
//!
//! The high watermark is the lowest log end offset among those replicas. It does not move while the ISR is smaller than
//! `min.insync.replicas`. A follower joins the ISR when it has reached the high watermark, and leaves it when it has
//! not been caught up for `replica.lag.time.max.ms`. Only one proposal is pending at a time.

use ottla_decisions::metadata;
use ottla_system::invariant;
use ottla_types::clock::Uptime;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{ErrorCode, LeaderEpoch, NodeId, Offset};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// Epochs of the brokers that may be in sync, because they are neither fenced nor shutting down.
pub type ActiveBrokers = HashMap<NodeId, i64>;

/// Used if a broker's epoch is unknown; it matches every epoch.
const ANY_EPOCH: i64 = -1;

/// State of one partition on the broker that leads it.
#[derive(Debug)]
pub struct Leader {
    id: NodeId,
    epoch: LeaderEpoch,
    /// Log end offset when this leader epoch began.
    epoch_start: Offset,
    /// The version of the partition's metadata. A proposal names it, so that the controller can refuse an outdated one.
    partition_epoch: i32,
    /// The ISR as the controller has confirmed it, including this broker.
    isr: Vec<NodeId>,
    /// Whether the controller may elect a replica outside the ISR without an unclean election.
    has_eligible: bool,
    /// Limit for `min.insync.replicas`. It comes from the same metadata as the eligible replicas.
    max_required: usize,
    /// The ISR that was proposed to the controller, until it answers or newer metadata arrives. Each follower keeps the
    /// broker epoch that it had then, so that the controller refuses a repeated request if that broker has restarted
    /// and may have lost records.
    proposed: Option<Vec<(NodeId, i64)>>,
    /// All other replicas, whether they are in sync or not.
    followers: Vec<Follower>,
    /// End of the leader's own log, without records that still wait for a flush.
    own_end: Offset,
}

/// A follower is close to the end of the log if it has all records that are older than this.
const CLOSE_BEHIND_MS: i64 = 500;

/// A follower cannot append if it has fetched the same records this often again, and has been behind for this long.
const MAX_REFETCHES: u8 = 6;
const MAX_REFETCH_LAG_MS: i64 = 1_500;
/// For this long after that, fewer attempts are enough in its other partitions. Otherwise a client that writes to one
/// partition after the other would wait in each.
const SUSPECT_MS: i64 = 60_000;
const MAX_REFETCHES_OF_SUSPECT: u8 = 2;

/// What the leader has learned from the fetches of one follower.
#[derive(Debug)]
struct Follower {
    id: NodeId,
    /// The follower's log end offset and log start offset; `None` before its first fetch in this leader epoch.
    log: Option<(Offset, Offset)>,
    /// The broker epoch in the follower's last fetch (KIP-903), or `ANY_EPOCH`.
    broker_epoch: i64,
    /// When the follower last had all records of the leader.
    caught_up: Option<Uptime>,
    /// Set while its fetch session skips this partition. Each fetch of that session then counts as caught up.
    idle_in: Option<SessionActivity>,
    /// Whether a reassignment is adding it.
    is_being_added: bool,
    last_fetch: Option<LastFetch>,
    /// The offset of its latest fetch that found records at once.
    served_from: Option<Offset>,
    /// How often in a row it has got those records again.
    refetches: u8,
}

/// The time of the latest fetch of a session, shared with its idle partitions.
#[derive(Clone, Debug, Default)]
pub(crate) struct SessionActivity(Arc<AtomicI64>);

impl SessionActivity {
    pub fn note_fetch(&self, now: Uptime) {
        self.0.store(now.0, Ordering::Relaxed);
    }

    fn last_fetch(&self) -> Uptime {
        Uptime(self.0.load(Ordering::Relaxed))
    }
}

/// The time of a follower's previous fetch, and the leader's log end offset at that time.
#[derive(Clone, Copy, Debug)]
struct LastFetch {
    at: Uptime,
    leader_end: Offset,
}

/// Progress of a follower, as its fetch request reports it.
#[derive(Clone, Copy, Debug)]
pub struct FollowerFetch {
    pub id: NodeId,
    pub broker_epoch: i64,
    /// The follower has all records below this offset.
    pub offset: Offset,
    pub log_start: Offset,
}

impl FollowerFetch {
    /// Whether the sender's broker still has the epoch of this fetch, and may be in sync.
    pub(crate) fn may_join(&self, active: &ActiveBrokers) -> bool {
        is_active(self.id, self.broker_epoch, active)
    }
}

/// Whether a broker may be in sync, and still has this broker epoch.
fn is_active(id: NodeId, broker_epoch: i64, active: &ActiveBrokers) -> bool {
    let is_it =
        |epoch: &i64| broker_epoch == ANY_EPOCH || broker_epoch == *epoch || !is_switched_on(Rule::CheckBrokerEpochs);
    active.get(&id).is_some_and(is_it)
}

/// A new ISR that the leader proposes to the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch on which the proposal is based.
    pub partition_epoch: i32,
    /// Broker ids and broker epochs.
    pub isr: Vec<(NodeId, i64)>,
    /// The ISR that it replaces.
    pub previous: Vec<NodeId>,
}

/// `replica.lag.time.max.ms`, `min.insync.replicas`, and whether the cluster uses eligible leader replicas.
#[derive(Clone, Copy, Debug)]
pub struct IsrSettings {
    pub max_lag_ms: i64,
    pub min_isr: usize,
    pub elr_enabled: bool,
}

impl Leader {
    /// This broker becomes leader; `end` is its log end offset.
    pub fn begin(id: NodeId, known: &metadata::Partition, end: Offset, now: Uptime) -> Leader {
        let mut leader = Leader {
            id,
            epoch: known.leader_epoch,
            epoch_start: end,
            partition_epoch: known.partition_epoch,
            isr: known.isr.clone(),
            has_eligible: !known.eligible_leaders.is_empty(),
            max_required: known.max_required_in_sync(),
            proposed: None,
            followers: Vec::with_capacity(known.replicas.len().saturating_sub(1)),
            own_end: end,
        };
        leader.set_followers(known, now);
        leader
    }

    /// Applies newer metadata of the same leader epoch. Metadata can also be older than a response of the controller;
    /// then it is ignored.
    pub fn update(&mut self, known: &metadata::Partition, now: Uptime) {
        if known.partition_epoch < self.partition_epoch {
            return;
        }
        if known.partition_epoch > self.partition_epoch {
            self.proposed = None;
        }
        self.partition_epoch = known.partition_epoch;
        // The controller removes a replica whose log dir has failed. Commits must not wait for it as if it were about
        // to join.
        let has_left = |id: &NodeId| self.isr.contains(id) && !known.isr.contains(id);
        for follower in self.followers.iter_mut().filter(|follower| has_left(&follower.id)) {
            (follower.log, follower.caught_up, follower.idle_in) = (None, None, None);
        }
        self.isr.clone_from(&known.isr);
        self.has_eligible = !known.eligible_leaders.is_empty();
        self.max_required = known.max_required_in_sync();
        self.set_followers(known, now);
    }

    /// Adds and removes followers to match the assignment. Those that stay keep their progress.
    fn set_followers(&mut self, known: &metadata::Partition, now: Uptime) {
        let replicas = &known.replicas;
        self.followers.retain(|follower| replicas.contains(&follower.id));
        for id in replicas.iter().copied().filter(|id| *id != self.id) {
            if self.followers.iter().any(|follower| follower.id == id) {
                continue;
            }
            self.followers.push(Follower {
                id,
                log: None,
                broker_epoch: ANY_EPOCH,
                // A replica that is in sync gets the full `replica.lag.time.max.ms` to catch up with the new leader.
                caught_up: self.isr.contains(&id).then_some(now),
                idle_in: None,
                is_being_added: false,
                last_fetch: None,
                served_from: None,
                refetches: 0,
            });
        }
        for follower in &mut self.followers {
            follower.is_being_added = known.adding.contains(&follower.id);
        }
    }

    /// Lets the leader epoch begin at `end`, because the log may have been truncated since `begin`.
    pub(crate) fn begin_at(&mut self, end: Offset) {
        (self.epoch_start, self.own_end) = (end, end);
    }

    /// The log end offset of the followers in the ISR, if there are any and all have the same.
    pub(crate) fn common_end_of_isr(&self) -> Option<Offset> {
        let in_sync = self.followers.iter().filter(|follower| self.is_in_sync(follower.id));
        in_sync
            .map(Follower::end)
            .reduce(|one, other| one.filter(|_| one == other))?
    }

    /// Notes that a follower gets records from this offset on. Returns whether it has got them before.
    pub(crate) fn serves_again(&mut self, id: NodeId, offset: Offset) -> bool {
        let follower = self.followers.iter_mut().find(|follower| follower.id == id);
        let Some(follower) = follower else { return false };
        let is_same = follower.served_from.replace(offset) == Some(offset);
        follower.refetches = if is_same {
            follower.refetches.saturating_add(1)
        } else {
            0
        };
        is_same
    }

    /// Whether this follower has got records from this leader, so that their logs matched then.
    pub(crate) fn has_served(&self, id: NodeId) -> bool {
        self.followers
            .iter()
            .any(|follower| follower.id == id && follower.served_from.is_some())
    }

    pub(crate) fn follower_ids(&self) -> impl ExactSizeIterator<Item = NodeId> {
        self.followers.iter().map(|follower| follower.id)
    }

    /// Whether no follower is in the ISR or proposed for it.
    pub(crate) fn is_alone(&self) -> bool {
        !self.has_followers_in_sync() && self.proposed.is_none()
    }

    /// Proposes a follower for the ISR that has more records than this broker (`machine/election.rs`).
    pub(crate) fn invite(&mut self, fetch: &FollowerFetch) {
        if let Some(follower) = self.followers.iter_mut().find(|follower| follower.id == fetch.id) {
            follower.broker_epoch = fetch.broker_epoch;
            self.propose(&[self.id, fetch.id]);
        }
    }

    fn propose(&mut self, isr: &[NodeId]) {
        invariant!(self.proposed.is_none(), "only one proposal may be pending: {self:?}");
        invariant!(
            isr.contains(&self.id) || !self.is_in_sync(self.id),
            "the proposal {isr:?} removes the leader: {self:?}"
        );
        invariant!(
            isr.iter()
                .all(|&id| id == self.id || self.is_in_sync(id) || self.has_follower(id)),
            "the proposal {isr:?} adds a broker that has no replica: {self:?}"
        );
        let with_epoch = |id: &NodeId| {
            let known = self.followers.iter().find(|follower| follower.id == *id);
            (*id, known.map_or(ANY_EPOCH, |follower| follower.broker_epoch))
        };
        self.proposed = Some(isr.iter().map(with_epoch).collect());
    }

    fn proposed_ids(&self) -> impl Iterator<Item = NodeId> {
        self.proposed.iter().flatten().map(|(id, _)| *id)
    }

    pub(crate) fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The log end offset when this broker became leader. Until the high watermark has reached it, the leader does not
    /// know how much was committed before.
    pub(crate) fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// Whether this broker is one of the other replicas, in sync or not.
    pub(crate) fn has_follower(&self, id: NodeId) -> bool {
        self.followers.iter().any(|follower| follower.id == id)
    }

    /// Whether the ISR has other replicas than the leader.
    pub(crate) fn has_followers_in_sync(&self) -> bool {
        self.isr.len() > 1
    }

    /// Whether the replica is in the confirmed ISR. A pending proposal does not count.
    pub(crate) fn is_in_sync(&self, id: NodeId) -> bool {
        self.isr.contains(&id)
    }

    /// Checks `min.insync.replicas` before an append with acks=all.
    pub(crate) fn check_enough_in_sync(&self, limits: IsrSettings) -> Result<(), NotEnough> {
        let needed = self.needed(limits);
        if self.isr.len() < needed {
            Err(NotEnough {
                isr: self.isr.clone(),
                needed,
            })
        } else {
            Ok(())
        }
    }

    /// The same check after the append, because the ISR may have shrunk meanwhile.
    pub(crate) fn still_enough_in_sync(&self, limits: IsrSettings) -> bool {
        let joining = self.proposed_ids().filter(|id| !self.isr.contains(id));
        self.isr.len() + joining.count() >= self.needed(limits)
    }

    /// Number of in-sync replicas that are required.
    fn needed(&self, limits: IsrSettings) -> usize {
        // Eligible replicas must have all committed records. Kafka's controller leaves them in place when it elects one
        // of them, even if `min.insync.replicas` was lowered to 1 meanwhile. It removes them with the next change of
        // the ISR.
        let min = if self.has_eligible && limits.elr_enabled { 2 } else { 0 };
        limits.min_isr.max(min).min(self.max_required)
    }

    /// Sets the end of the leader's own log, after an append or a flush.
    pub fn appended(&mut self, end: Offset) {
        if end > self.own_end {
            self.own_end = end;
            self.followers.iter_mut().for_each(Follower::end_idle);
        }
    }

    /// Whether repeating this fetch would change nothing but the time at which the follower was caught up. If so, the
    /// session provides that time from now on.
    pub(crate) fn try_idle(
        &mut self,
        fetch: &FollowerFetch,
        active: &ActiveBrokers,
        session: &SessionActivity,
    ) -> bool {
        let may_be_proposed = !self.is_in_sync(fetch.id) && self.proposed.is_none() && fetch.may_join(active);
        let Some(follower) = self.followers.iter_mut().find(|follower| follower.id == fetch.id) else {
            return false;
        };
        let is_idle = follower.log == Some((self.own_end, fetch.log_start)) && !may_be_proposed;
        // The last request of a closed connection may still be waiting in an older session.
        if is_idle
            && follower
                .idle_in
                .as_ref()
                .is_none_or(|other| other.last_fetch() <= session.last_fetch())
        {
            follower.idle_in = Some(session.clone());
        }
        is_idle
    }

    /// Whether the follower's previous fetch has named the same offsets.
    pub(crate) fn knows_position(&self, fetch: &FollowerFetch) -> bool {
        let is_same = |known: &Follower| known.id == fetch.id && known.log == Some((fetch.offset, fetch.log_start));
        self.followers.iter().any(is_same)
    }

    /// Stops counting the fetches of a follower's session. Returns whether they did count.
    pub(crate) fn end_idle(&mut self, id: NodeId) -> bool {
        let is_idle = |follower: &&mut Follower| follower.id == id && follower.idle_in.is_some();
        self.followers
            .iter_mut()
            .find(is_idle)
            .map(Follower::end_idle)
            .is_some()
    }

    /// Whether time alone can change neither the ISR nor the high watermark.
    pub(crate) fn is_at_rest(&self, high_watermark: Offset) -> bool {
        let mut in_sync = self.followers.iter().filter(|follower| self.is_in_sync(follower.id));
        high_watermark >= self.own_end && in_sync.all(|follower| follower.end() == Some(self.own_end))
    }

    /// Applies the progress of a follower. `leader_end` is the leader's log end offset before the fetch was served.
    /// Returns whether the follower's log start offset is new or has moved forward.
    pub fn fetched(
        &mut self,
        fetch: &FollowerFetch,
        leader_end: Offset,
        active: &ActiveBrokers,
        now: Uptime,
    ) -> Result<bool, ErrorCode> {
        // A request that was sent before the follower's broker restarted says nothing about its log now.
        let is_stale = |known: &i64| fetch.broker_epoch != ANY_EPOCH && *known > fetch.broker_epoch;
        if active.get(&fetch.id).is_some_and(is_stale) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let Some(follower) = self.followers.iter_mut().find(|follower| follower.id == fetch.id) else {
            return Err(ErrorCode::UnknownLeaderEpoch);
        };
        // Commits wait for a follower outside the ISR if it has caught up recently. After a restart it may have fewer
        // records, so its earlier fetches no longer count.
        let has_restarted = fetch.broker_epoch != ANY_EPOCH && fetch.broker_epoch != follower.broker_epoch;
        if has_restarted && !self.isr.contains(&fetch.id) {
            (follower.caught_up, follower.last_fetch) = (None, None);
        }
        if fetch.offset >= leader_end {
            follower.caught_up = follower.caught_up.max(Some(now));
        } else if let Some(last) = follower.last_fetch
            && fetch.offset >= last.leader_end
        {
            // The follower had everything at the time of its last fetch. This counts as caught up, even if new records
            // arrive before every fetch.
            follower.caught_up = follower.caught_up.max(Some(last.at));
        }
        let before = follower.log.replace((fetch.offset, fetch.log_start));
        follower.broker_epoch = match active.get(&fetch.id) {
            // Below metadata version 3.5, fetches name no epoch. A proposal must name one nevertheless.
            Some(registered) if fetch.broker_epoch == ANY_EPOCH => *registered,
            _ => fetch.broker_epoch,
        };
        let seen = follower
            .last_fetch
            .map_or(leader_end, |last| last.leader_end.max(leader_end));
        follower.last_fetch = Some(LastFetch {
            at: now,
            leader_end: seen,
        });
        Ok(before.is_none_or(|(_, start)| start < fetch.log_start))
    }

    /// The offset up to which all in-sync replicas have the records; `None` if there are too few in-sync replicas. A
    /// follower that is about to join the ISR is waited for, too. Otherwise the high watermark would run ahead of it,
    /// and it could never join.
    pub fn committed(&self, limits: IsrSettings, active: &ActiveBrokers, now: Uptime) -> Option<Offset> {
        if self.isr.len() < self.needed(limits) {
            return None;
        }
        if !is_switched_on(Rule::WaitForReplicas) {
            return Some(self.own_end);
        }
        let counts = |follower: &&Follower| self.waits_for(follower, limits, active, now);
        let ends = self.followers.iter().filter(counts).map(Follower::end);
        // A follower that has not fetched in this epoch may have none of its records.
        ends.min()
            .unwrap_or(Some(self.own_end))
            .map(|end| end.min(self.own_end))
    }

    /// Whether commits wait for this follower.
    pub(crate) fn awaits(&self, id: NodeId, limits: IsrSettings, active: &ActiveBrokers, now: Uptime) -> bool {
        let follower = self.followers.iter().find(|follower| follower.id == id);
        follower.is_some_and(|follower| self.waits_for(follower, limits, active, now))
    }

    fn waits_for(&self, follower: &Follower, limits: IsrSettings, active: &ActiveBrokers, now: Uptime) -> bool {
        self.is_in_maximal_isr(follower.id)
            || (follower.is_caught_up(self.own_end, limits, now) && follower.may_join(active))
    }

    /// Checks that each replica that could be elected has the records below a new high watermark.
    pub(super) fn check_committed(&self, high_watermark: Offset) {
        if is_switched_on(Rule::WaitForReplicas) {
            invariant!(
                high_watermark <= self.own_end,
                "the leader lacks records below {high_watermark}: {self:?}"
            );
            for follower in &self.followers {
                invariant!(
                    follower.end() >= Some(high_watermark) || !self.is_in_maximal_isr(follower.id),
                    "replica {} is in sync, but lacks records below {high_watermark}: {self:?}",
                    follower.id
                );
            }
        }
    }

    /// Whether the replica is in the confirmed or in the proposed ISR. The controller may have accepted the proposal
    /// already, so either could be the one from which it elects.
    fn is_in_maximal_isr(&self, id: NodeId) -> bool {
        self.isr.contains(&id) || self.proposed_ids().any(|proposed| proposed == id)
    }

    /// Of the in-sync replicas that have a record at this offset and that `is_wanted` accepts, the one with the most
    /// records.
    pub(crate) fn most_caught_up(&self, offset: Offset, is_wanted: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let has_it = |follower: &&Follower| {
            let holds = follower.log.is_some_and(|(end, start)| (start..=end).contains(&offset));
            holds && self.isr.contains(&follower.id) && is_wanted(follower.id)
        };
        let candidates = self.followers.iter().filter(has_it);
        let best = candidates.max_by_key(|follower| (follower.end(), follower.caught_up));
        best.map(|follower| follower.id)
    }

    /// The lowest log start offset of all replicas whose brokers are alive. DeleteRecords waits for it.
    pub fn low_watermark(&self, own_start: Offset, active: &ActiveBrokers) -> Offset {
        let alive = self
            .followers
            .iter()
            .filter(|follower| active.contains_key(&follower.id));
        // A follower that has not fetched yet counts as -1, so the caller waits for it.
        let starts = alive.map(|follower| follower.log.map_or(-1, |(_, start)| start));
        starts.min().map_or(own_start, |lowest| lowest.min(own_start))
    }

    /// Whether a replica that a reassignment adds must come closer to the end of the log before it joins. With too few
    /// in-sync replicas the high watermark stands still, but acks=1 is accepted. These records would be deleted with
    /// the old replicas.
    pub(crate) fn is_too_new(&self, id: NodeId, limits: IsrSettings, now: Uptime) -> bool {
        let is_behind = |follower: &Follower| follower.caught_up.is_none_or(|at| now - at > CLOSE_BEHIND_MS);
        let mut added = self.followers.iter().filter(|follower| follower.is_being_added);
        self.isr.len() < self.needed(limits) && added.any(|follower| follower.id == id && is_behind(follower))
    }

    /// Proposes to add the follower that has just fetched to the ISR, if it has all committed records. Returns whether
    /// there is a new proposal. Earlier fetches of other followers prove nothing, because their disks may have failed
    /// since.
    pub fn expand(&mut self, id: NodeId, high_watermark: Offset, active: &ActiveBrokers) -> bool {
        if self.proposed.is_some() || self.isr.contains(&id) {
            return false;
        }
        // The high watermark of a new leader may be behind. Records up to the start of its epoch may be committed all
        // the same.
        let has_all = |end| end >= high_watermark && end >= self.epoch_start;
        let follower = self.followers.iter().find(|follower| follower.id == id);
        let joins = follower.is_some_and(|follower| follower.end().is_some_and(has_all) && follower.may_join(active));
        // The controller refuses an ISR with a fenced broker. Repeated proposals would leave no turn for its removal.
        let is_fenced = |other: &Follower| self.isr.contains(&other.id) && !active.contains_key(&other.id);
        let joins = joins && !self.followers.iter().any(is_fenced);
        if joins {
            self.propose(&[&self.isr[..], &[id]].concat());
        }
        joins
    }

    /// Whether the follower has not fetched yet in this leader epoch.
    pub(crate) fn is_first_of(&self, id: NodeId) -> bool {
        self.followers
            .iter()
            .any(|follower| follower.id == id && follower.log.is_none())
    }

    /// Proposes to remove a follower that has lost records: it is in the ISR, but its first fetch of the epoch asks for
    /// committed records. So it is not elected before it has copied them again. Only the first fetch proves this,
    /// because a later one may be delayed and show an old offset.
    pub(crate) fn expel(&mut self, fetch: &FollowerFetch, high_watermark: Offset) -> bool {
        let has_lost = fetch.offset < high_watermark && self.isr.contains(&fetch.id);
        if !has_lost || self.proposed.is_some() {
            return false;
        }
        self.propose(&Vec::from_iter(self.isr.iter().copied().filter(|id| *id != fetch.id)));
        true
    }

    /// Proposes to remove a follower that cannot append, for example because its disk is full, if only it keeps records
    /// from being committed. Producers would otherwise wait for `replica.lag.time.max.ms`.
    pub(crate) fn expel_stuck(
        &mut self,
        fetch: &FollowerFetch,
        limits: IsrSettings,
        last_stuck: Option<Uptime>,
        now: Uptime,
    ) -> bool {
        let holds_back = |follower: &&Follower| self.is_in_sync(follower.id) && follower.end() <= Some(fetch.offset);
        let is_only_one = self
            .followers
            .iter()
            .filter(holds_back)
            .map(|follower| follower.id)
            .eq([fetch.id]);
        if !is_only_one || self.proposed.is_some() || self.isr.len() <= self.needed(limits) {
            return false;
        }
        let is_stuck = |follower: &&mut Follower| {
            let is_behind = follower.caught_up.is_none_or(|at| now - at > MAX_REFETCH_LAG_MS);
            let is_suspect = last_stuck.is_some_and(|at| now - at < SUSPECT_MS);
            let is_stuck_again = is_suspect && follower.refetches >= MAX_REFETCHES_OF_SUSPECT;
            follower.id == fetch.id && (is_stuck_again || (follower.refetches >= MAX_REFETCHES && is_behind))
        };
        let Some(stuck) = self.followers.iter_mut().find(is_stuck) else {
            return false;
        };
        // Commits also wait for a follower outside the ISR that was caught up recently.
        stuck.caught_up = None;
        self.propose(&Vec::from_iter(self.isr.iter().copied().filter(|id| *id != fetch.id)));
        true
    }

    /// Proposes to remove followers from the ISR that were not caught up for too long. They count as in sync until the
    /// controller agrees.
    pub(crate) fn shrink(&mut self, limits: IsrSettings, now: Uptime) -> bool {
        if self.proposed.is_some() {
            return false;
        }
        let lags = |id: &NodeId| {
            let follower = self.followers.iter().find(|follower| follower.id == *id);
            follower.is_some_and(|follower| !follower.is_caught_up(self.own_end, limits, now))
        };
        let staying: Vec<NodeId> = self.isr.iter().copied().filter(|id| !lags(id)).collect();
        if staying.len() == self.isr.len() {
            return false;
        }
        self.propose(&staying);
        true
    }

    /// The current proposal for the controller, if there is one.
    pub(crate) fn proposal(&self, own_broker_epoch: i64) -> Option<IsrProposal> {
        let with_own_epoch = |&(id, epoch): &(NodeId, i64)| (id, if id == self.id { own_broker_epoch } else { epoch });
        Some(IsrProposal {
            leader_epoch: self.epoch,
            partition_epoch: self.partition_epoch,
            isr: self.proposed.as_ref()?.iter().map(with_own_epoch).collect(),
            previous: self.isr.clone(),
        })
    }

    /// Whether `asked` is still the pending proposal, so that the controller's response to it applies.
    fn is_answer_to(&self, asked: &IsrProposal) -> bool {
        asked.leader_epoch == self.epoch
            && asked.partition_epoch == self.partition_epoch
            && self.proposed_ids().eq(asked.isr.iter().map(|(id, _)| *id))
    }

    /// The controller has accepted a proposal. The response may be outdated.
    ///
    /// A smaller ISR counts only once it arrives with the metadata. `min.insync.replicas` may have been raised before,
    /// and then the removed replicas can still be elected, so nothing must be committed without them.
    pub(crate) fn agreed(&mut self, asked: &IsrProposal, partition_epoch: i32, isr: Vec<NodeId>) {
        if isr.len() >= self.isr.len() && self.is_answer_to(asked) && partition_epoch >= self.partition_epoch {
            self.partition_epoch = partition_epoch;
            self.isr = isr;
            self.proposed = None;
        }
    }

    /// The controller has refused a proposal, or did not answer. Returns whether to ask again. If this leader's state
    /// is outdated, the proposal stays until newer metadata shows whether it was accepted.
    pub fn refused(&mut self, asked: &IsrProposal, why: ErrorCode) -> bool {
        if !self.is_answer_to(asked) {
            return false;
        }
        match why {
            // The controller has certainly not changed the ISR, so the leader is free to make another proposal.
            ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted => {
                self.proposed = None;
                false
            }
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::InvalidUpdateVersion
            | ErrorCode::InvalidRequest
            | ErrorCode::NewLeaderElected => false,
            _ => true,
        }
    }
}

/// The ISR is smaller than `min.insync.replicas`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotEnough {
    pub isr: Vec<NodeId>,
    pub needed: usize,
}

impl Follower {
    fn end_idle(&mut self) {
        let last_fetch = self.idle_in.take().map(|session| session.last_fetch());
        self.caught_up = self.caught_up.max(last_fetch);
    }

    /// The follower's log end offset; `None` before its first fetch in this leader epoch.
    fn end(&self) -> Option<Offset> {
        self.log.map(|(end, _)| end)
    }

    /// Whether the follower has all records now, or had them within `replica.lag.time.max.ms`.
    fn is_caught_up(&self, leader_end: Offset, limits: IsrSettings, now: Uptime) -> bool {
        self.end() == Some(leader_end) || self.caught_up.is_some_and(|at| now.0 - at.0 <= limits.max_lag_ms)
    }

    /// Whether the follower's broker still has the epoch of its last fetch, and may be in sync.
    fn may_join(&self, active: &ActiveBrokers) -> bool {
        self.log.is_some() && is_active(self.id, self.broker_epoch, active)
    }
}

#[cfg(test)]
mod tests;
