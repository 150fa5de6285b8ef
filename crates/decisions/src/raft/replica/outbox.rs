//! Collects the actions of a replica, and holds back those that rely on writes that are not flushed yet.
//!
//! Only one flush runs at a time. Writes that are made meanwhile share the next one.

use crate::raft::replica::interface::{Action, Write};
use ottla_types::Offset;
use ottla_types::clock::Uptime;
use std::collections::VecDeque;

/// Maximum number of actions that wait for a flush. With more, the disk is stuck, and new requests are refused.
const MAX_HELD: usize = 4_096;

/// When a write must be durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Before this node says anything more to other nodes or to its own controller.
    BeforeSpeaking,
    /// Soon. The records count, and are sent to followers, when `flushed_end` has passed them.
    BeforeCounting,
    /// Never, because the records can be fetched again and no leader counts on them.
    NotNeeded,
}

/// The flush that is running.
#[derive(Clone, Copy, Debug)]
struct Flush {
    writes: u64,
    log_end: Offset,
    since: Uptime,
}

/// The actions that the caller has not taken yet. Writes are numbered from 1.
#[derive(Debug, Default)]
pub struct Outbox {
    ready: Vec<Action>,
    /// Each action has the number of the write that must be flushed before it.
    held: VecDeque<(u64, Action)>,
    written: u64,
    /// The last write that needs a flush.
    to_flush: u64,
    /// The last write that must be flushed before this node speaks.
    barrier: u64,
    flushed: u64,
    running: Option<Flush>,
    flushed_end: Offset,
}

impl Outbox {
    pub fn write(&mut self, write: Write, durability: Durability) {
        match &write {
            // A vote often comes with a new epoch. The file is then written only once.
            Write::QuorumState(_) => {
                self.ready
                    .pop_if(|last| matches!(last, Action::Write(Write::QuorumState(_))));
            }
            Write::Truncate(to) => self.forget_flushed_from(*to),
            Write::InstallSnapshot(..) => self.forget_flushed_from(0),
            Write::Append(_) => {}
        }
        self.ready.push(Action::Write(write));
        self.require(durability);
    }

    /// Counts a write, which may also be one of an earlier process.
    pub fn require(&mut self, durability: Durability) {
        self.written += 1;
        if durability != Durability::NotNeeded {
            self.to_flush = self.written;
        }
        if durability == Durability::BeforeSpeaking {
            self.barrier = self.written;
        }
    }

    /// Other records will take these offsets, and earlier flushes say nothing about them.
    fn forget_flushed_from(&mut self, offset: Offset) {
        self.flushed_end = self.flushed_end.min(offset);
        if let Some(running) = &mut self.running {
            running.log_end = running.log_end.min(offset);
        }
    }

    /// Adds an action that shows this node's state to others. Such actions keep their order.
    pub fn push_ordered(&mut self, action: Action) {
        if self.may_speak() {
            self.ready.push(action);
        } else {
            self.held.push_back((self.barrier, action));
        }
    }

    /// Adds an action that relies on no write.
    pub fn at_once(&mut self, action: Action) {
        self.ready.push(action);
    }

    pub fn warn(&mut self, sentence: String) {
        self.at_once(Action::Warn(sentence));
    }

    pub fn may_speak(&self) -> bool {
        self.flushed >= self.barrier
    }

    pub fn is_full(&self) -> bool {
        self.held.len() >= MAX_HELD
    }

    /// All records below this offset are on disk.
    pub fn flushed_end(&self) -> Offset {
        self.flushed_end
    }

    /// The start of the flush that is running, or `now` if this step will start one.
    pub fn flushing_since(&self, now: Uptime) -> Option<Uptime> {
        (self.to_flush > self.flushed).then(|| self.running.map_or(now, |running| running.since))
    }

    /// Releases the actions that waited for the running flush.
    pub fn flush_completed(&mut self) {
        let Some(flush) = self.running.take() else { return };
        self.flushed = flush.writes;
        self.flushed_end = flush.log_end;
        let released = self.held.partition_point(|(needed, _)| *needed <= flush.writes);
        self.ready.extend(self.held.drain(..released).map(|(_, action)| action));
    }

    /// Starts a flush if one is needed and none is running.
    pub fn flush_if_needed(&mut self, now: Uptime, log_end: Offset) {
        if self.running.is_none() && self.to_flush > self.flushed {
            self.running = Some(Flush {
                writes: self.written,
                log_end,
                since: now,
            });
            self.ready.push(Action::Flush);
        }
    }

    pub fn take(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.ready)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flush_that_began_before_a_truncation_does_not_cover_the_records_after_it() {
        let mut outbox = Outbox::default();
        outbox.require(Durability::BeforeCounting);
        outbox.flush_if_needed(Uptime(0), 10);
        outbox.write(Write::Truncate(4), Durability::BeforeSpeaking);
        outbox.flush_completed();
        assert_eq!((outbox.flushed_end(), outbox.may_speak()), (4, false));
    }
}
