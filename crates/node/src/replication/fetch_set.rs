//! The partitions of a fetch or a fetch session, and which of them have to be read.
//!
//! Each partition is either due or idle. A fetch reads only those that are due. A partition becomes idle when a read
//! finds nothing to tell the client. It is due again when the client names it, or when its subscription is woken.

use crate::replication::leader::SessionActivity;
use crate::replication::partition::{FetchIsolation, Follower, Quirks};
use crate::replication::prefetch::Prefetch;
use crate::replication::session::{FetchPartition, Key};
use crate::replication::waiters::{Inbox, Subscription};
use compact_str::CompactString;
use ottla_decisions::auth::authorizer::Permissions;
use ottla_messages::fetch_response::{LeaderLog, PartitionData};
use ottla_types::clock::Uptime;
use std::collections::HashMap;
use std::sync::Arc;

/// The partitions that a client fetches.
#[derive(Default)]
pub struct FetchSet {
    pub(super) entries: Vec<Entry>,
    /// The index in `entries` for each partition.
    slots: HashMap<Key, usize>,
    /// Indexes of `entries`. Like those in `inbox` they may be outdated, which costs at most a needless read.
    pub(super) due: Vec<usize>,
    pub(super) inbox: Arc<Inbox<usize>>,
    pub(super) activity: SessionActivity,
    pub(super) prefetch: Prefetch,
    conditions: Option<Conditions>,
    /// Since when each read has found a partition that is missing in this broker's metadata.
    pub(super) unknown_since: Option<Uptime>,
    /// The highest turn of an entry.
    last_turn: u64,
    /// Memory that the partitions use.
    pub(super) bytes: usize,
}

/// What the client wants of a partition, and what it knows.
pub(super) struct Entry {
    pub key: Key,
    pub wanted: FetchPartition,
    pub subscription: Option<Arc<Subscription<usize>>>,
    /// The high watermark and the log start offset that the client was last told.
    pub last_sent: Option<(i64, i64)>,
    /// From the last read; `None` if the partition was unknown or forbidden.
    pub last_stable_offset: Option<i64>,
    /// The tagged struct that came with `last_sent`.
    last_sent_log: Option<Box<LeaderLog>>,
    /// Partitions with a lower turn use up the size limit of a response first.
    turn: u64,
    /// Whether the client is a follower for which no commit waits. Such partitions get the room that the others leave.
    pub is_catching_up: bool,
}

/// Who reads, and how.
#[derive(Clone, PartialEq)]
pub struct ReadMode {
    /// The follower that the client claims to be.
    pub follower: Option<Follower>,
    pub upto: FetchIsolation,
    /// Whether this broker may serve partitions that it only follows.
    pub any_replica: bool,
    pub quirks: Quirks,
    /// Rack of a consumer that should read from a replica in its own rack. `None` if that is not configured.
    pub rack: Option<CompactString>,
}

impl ReadMode {
    /// Whether the client is a consumer that surely passes a transaction marker.
    pub fn skips_markers(&self) -> bool {
        self.follower.is_none() && self.quirks == Quirks::None
    }
}

/// Everything outside of a partition on which the result of a read depends.
#[derive(PartialEq)]
pub(super) struct Conditions {
    pub mode: ReadMode,
    pub permissions: Option<Permissions>,
    /// See `Brokers::changes`. It matters only for followers, and for consumers that choose a replica by its rack.
    pub broker_changes: Option<usize>,
}

impl FetchSet {
    pub fn of(partitions: &[(Key, FetchPartition)]) -> FetchSet {
        let mut set = FetchSet::default();
        set.entries.reserve_exact(partitions.len());
        set.slots.reserve(partitions.len());
        partitions
            .iter()
            .for_each(|(key, wanted)| set.want(key, wanted.clone()));
        set
    }

    /// Adds a partition, or changes what the client wants of it. It keeps its turn then, as in Kafka.
    pub(super) fn want(&mut self, key: &Key, wanted: FetchPartition) {
        let slot = *self.slots.entry(key.clone()).or_insert(self.entries.len());
        self.due.push(slot);
        if let Some(entry) = self.entries.get_mut(slot) {
            entry.wanted = wanted;
            return;
        }
        self.bytes += memory_for(key);
        self.last_turn += 1;
        self.entries.push(Entry {
            key: key.clone(),
            wanted,
            subscription: None,
            last_sent: None,
            last_stable_offset: None,
            last_sent_log: None,
            turn: self.last_turn,
            is_catching_up: false,
        });
    }

    /// Makes these the only partitions, with their turns in this order. Those that are wanted as before stay idle.
    pub(super) fn want_only(&mut self, partitions: Vec<(Key, FetchPartition)>) {
        let (before, mut next) = (self.last_turn, 0);
        for (key, wanted) in partitions {
            // Clients only rotate their lists, so this spares most lookups.
            let expected = self.entries.get(next).filter(|entry| entry.key == key).map(|_| next);
            let Some(slot) = expected.or_else(|| self.slots.get(&key).copied()) else {
                self.want(&key, wanted);
                continue;
            };
            let entry = &mut self.entries[slot];
            if entry.turn <= before {
                self.last_turn += 1;
                entry.turn = self.last_turn;
            }
            if entry.wanted != wanted {
                entry.wanted = wanted;
                self.due.push(slot);
            }
            next = slot + 1;
        }
        let unnamed = self.entries.iter().filter(|entry| entry.turn <= before);
        for key in Vec::from_iter(unnamed.map(|entry| entry.key.clone())) {
            self.remove(&key);
        }
    }

    pub(super) fn in_turn(&self) -> Vec<&Entry> {
        let mut entries = Vec::from_iter(&self.entries);
        entries.sort_by_key(|entry| entry.turn);
        entries
    }

    pub(super) fn remove(&mut self, key: &Key) {
        let Some(slot) = self.slots.remove(key) else { return };
        self.bytes -= memory_for(key);
        self.entries.swap_remove(slot);
        if let Some(moved) = self.entries.get(slot) {
            self.slots.insert(moved.key.clone(), slot);
            // Its subscription names the old slot, and a read renews it.
            self.due.push(slot);
        }
    }

    /// Frees the room of partitions that were removed or named twice, because `bytes` does not count it.
    pub(super) fn shrink(&mut self) {
        if self.entries.capacity() / 4 > self.entries.len() {
            self.entries.shrink_to_fit();
            self.slots.shrink_to_fit();
        }
        self.due.shrink_to(2 * self.entries.len());
    }

    /// Makes all partitions due if they were read under other conditions.
    pub(super) fn set_conditions(&mut self, conditions: Conditions) {
        if self.conditions.as_ref().is_some_and(|before| *before != conditions) {
            self.due = (0..self.entries.len()).collect();
            // The client may no longer be the follower that it was.
            self.activity = SessionActivity::default();
        }
        self.conditions = Some(conditions);
    }

    /// Adds the partitions that were woken to `due`, and sorts it by turn. Returns the keys in that order.
    pub(super) fn collect_due(&mut self, min_bytes: usize) -> impl Iterator<Item = &Key> {
        self.due.extend(self.inbox.take_and_expect(min_bytes));
        self.due.retain(|slot| *slot < self.entries.len());
        self.due
            .sort_unstable_by_key(|slot| (self.entries[*slot].is_catching_up, self.entries[*slot].turn));
        self.due.dedup();
        self.due.iter().map(|slot| &self.entries[*slot].key)
    }

    /// Notes what a response tells the client. With `rotates`, a partition that returned records comes last from now
    /// on. So all partitions get their turn, even if each response has room for only a few.
    pub(super) fn note_response(&mut self, answers: &[(Key, PartitionData)], rotates: bool) {
        for (key, answer) in answers {
            let Some(slot) = self.slots.get(key) else { continue };
            let entry = &mut self.entries[*slot];
            entry.last_sent = offsets_in(answer);
            entry.last_sent_log.clone_from(&answer.ottla_leader_log);
            if rotates && has_records(answer) {
                self.last_turn += 1;
                entry.turn = self.last_turn;
            }
        }
    }
}

impl Entry {
    /// Whether the response must include this result.
    pub fn must_be_sent(&self, answer: &PartitionData) -> bool {
        let is_known = self.last_sent.is_some()
            && self.last_sent == offsets_in(answer)
            && self.last_sent_log == answer.ottla_leader_log;
        !is_known || has_records(answer) || answer.preferred_read_replica >= 0
    }
}

/// A client ignores the offsets that come with an error or a divergence.
fn offsets_in(answer: &PartitionData) -> Option<(i64, i64)> {
    let is_valid = answer.error_code == 0 && answer.diverging_epoch.end_offset < 0;
    is_valid.then_some((answer.high_watermark, answer.log_start_offset))
}

fn has_records(answer: &PartitionData) -> bool {
    answer.records.as_ref().is_some_and(|records| !records.is_empty())
}

/// Memory that a partition needs in a set, which stores the key twice.
fn memory_for(key: &Key) -> usize {
    let name = if key.topic.is_heap_allocated() {
        key.topic.len()
    } else {
        0
    };
    size_of::<(Entry, Key, Subscription<usize>, [usize; 4])>() + 2 * name
}
