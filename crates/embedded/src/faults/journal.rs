//! The latest requests of clients, without their records.

use crate::faults::{Fault, Sender, Target};
use compact_str::CompactString;
use ottla_types::{ErrorCode, Timestamp};
use std::collections::VecDeque;

const MAX_ENTRIES: usize = 10_000;
/// An entry keeps this many of the request's partitions, topics or groups.
const MAX_TARGETS: usize = 16;
/// Longer names are cut.
const MAX_NAME_CHARS: usize = 249;

/// The entries have consecutive numbers, which go on after a reset.
#[derive(Default)]
pub struct Journal {
    entries: VecDeque<Entry>,
    last: u64,
    /// The last entry before the latest reset.
    cleared: u64,
}

/// One request.
pub struct Entry {
    pub number: u64,
    pub time: Timestamp,
    pub sender: Sender,
    pub targets: Vec<Target>,
    /// With the id of its rule, unless it comes from chaos.
    pub fault: Option<(Fault, Option<u64>)>,
    /// Whether the node is done with it.
    pub is_done: bool,
    /// The first error in its response.
    pub error: Option<ErrorCode>,
}

impl Journal {
    /// Returns the number of the new entry, or 0 for a request of another node or the page.
    pub fn add(&mut self, time: Timestamp, sender: &Sender, targets: &[Target]) -> u64 {
        if sender.is_internal() {
            return 0;
        }
        if self.entries.len() >= MAX_ENTRIES {
            self.entries.pop_front();
        }
        let cut = |name: &CompactString| name.chars().take(MAX_NAME_CHARS).collect();
        let targets = targets.iter().take(MAX_TARGETS).map(|target| Target {
            topic: target.topic.as_ref().map(cut),
            group: target.group.as_ref().map(cut),
            transactional_id: target.transactional_id.as_ref().map(cut),
            ..*target
        });
        self.last += 1;
        self.entries.push_back(Entry {
            number: self.last,
            time,
            sender: Sender {
                client_id: cut(&sender.client_id),
                ..*sender
            },
            targets: targets.collect(),
            fault: None,
            is_done: false,
            error: None,
        });
        self.last
    }

    pub fn note_fault(&mut self, number: u64, fault: Fault, rule: Option<u64>) {
        if let Some(entry) = self.entry(number) {
            entry.fault = Some((fault, rule));
        }
    }

    pub fn note_end(&mut self, number: u64, error: Option<ErrorCode>) {
        if let Some(entry) = self.entry(number) {
            (entry.is_done, entry.error) = (true, error);
        }
    }

    pub fn clear(&mut self) {
        (self.entries, self.cleared) = (VecDeque::new(), self.last);
    }

    pub fn last(&self) -> u64 {
        self.last
    }

    /// The entries after this number, oldest first.
    pub fn after(&self, number: u64) -> impl DoubleEndedIterator<Item = &Entry> {
        self.entries
            .range(self.entries.partition_point(|entry| entry.number <= number)..)
    }

    /// How many entries after this number had to make room.
    pub fn dropped_after(&self, number: u64) -> u64 {
        (self.last - self.entries.len() as u64).saturating_sub(number.max(self.cleared))
    }

    fn entry(&mut self, number: u64) -> Option<&mut Entry> {
        let index = number.checked_sub(self.entries.front()?.number)?;
        self.entries.get_mut(usize::try_from(index).ok()?)
    }
}
