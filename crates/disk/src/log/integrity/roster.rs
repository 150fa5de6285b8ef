//! The roster of a log dir: its replicas with their health, and after a clean stop their sizes.
//!
//! It shows that a whole folder is gone or old, which the manifest in that folder cannot. Kafka leaves the file alone,
//! so a start compares `Roster::state` with the marker of the clean shutdown.

use crate::log::dirs::dir::Dir;
use crate::log::integrity::health::Health;
use crate::log::recovery::last_stop::LastStop;
use crate::log::replica::Log;
use crate::storage::checkpoint::{ROSTER, TopicPartition};
use crate::storage::checksummed;
use crate::storage::replace::replace;
use ottla_types::{Offset, PartitionKey, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::io;
use std::path::Path;

/// The last thing that Ottla is known to have done in a log dir.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DirState {
    /// No start has opened all logs yet, or the roster was lost.
    #[default]
    Unknown,
    Running,
    Stopped {
        broker_epoch: i64,
    },
}

/// A replica in the roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RosterEntry {
    pub topic_id: Uuid,
    /// A recent recovery point. After a clean stop, that is the end offset.
    pub flushed_to: Offset,
    /// A recent log start offset.
    pub log_start: Offset,
    pub is_whole: bool,
    /// `None` unless the last clean stop has closed this log.
    pub closed: Option<ClosedLog>,
}

/// A log at a clean stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClosedLog {
    pub bytes: u64,
    /// Number of aborted transactions in all indexes.
    pub aborted: u64,
    /// The checksum of the active segment's transaction index.
    pub txn_checksum: u32,
}

impl RosterEntry {
    pub fn of(log: &Log) -> RosterEntry {
        RosterEntry {
            topic_id: log.topic_id(),
            flushed_to: log.recovery_point(),
            log_start: log.log_start(),
            is_whole: log.integrity.health() == Health::Whole,
            closed: None,
        }
    }

    pub fn of_closed(log: &Log) -> RosterEntry {
        let txn_checksum = log.segments().last().map_or(0, |active| active.txn_index.checksum());
        let closed = ClosedLog {
            bytes: log.size(),
            aborted: log.segments().listed_aborted(),
            txn_checksum,
        };
        RosterEntry {
            closed: Some(closed),
            ..RosterEntry::of(log)
        }
    }
}

/// The content of the file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Roster {
    pub state: DirState,
    /// Whether the files come from a backup, and the logs were not marked for that yet.
    pub is_restored: bool,
    pub replicas: BTreeMap<TopicPartition, RosterEntry>,
    /// The replicas of this broker that have lost records, until they have copied them. Their logs look complete once
    /// they are truncated or created anew.
    pub lost: BTreeSet<PartitionKey>,
    /// Whether the file is older than this.
    pub is_unstored: bool,
}

impl Roster {
    /// A file that is missing or damaged gives an empty roster.
    pub fn read(dir: &Path) -> io::Result<Roster> {
        Ok(checksummed::read(&dir.join(ROSTER))?
            .and_then(|text| Roster::decode(&text))
            .unwrap_or_default())
    }

    /// Whether the process that has ended in this way has written the roster. If not, it may have been Kafka's.
    pub fn is_current(&self, stop: &LastStop) -> bool {
        match self.state {
            DirState::Unknown => false,
            DirState::Running => !stop.clean,
            DirState::Stopped { broker_epoch } => stop.broker_epoch == Some(broker_epoch),
        }
    }

    fn decode(text: &str) -> Option<Roster> {
        let mut roster = Roster::default();
        let mut words = Vec::new();
        for line in text.lines() {
            words.clear();
            words.extend(line.split(' '));
            match words[..] {
                ["running"] => roster.state = DirState::Running,
                ["stopped", epoch] => {
                    roster.state = DirState::Stopped {
                        broker_epoch: epoch.parse().ok()?,
                    }
                }
                ["restored"] => roster.is_restored = true,
                ["lost", id, partition] => _ = roster.lost.insert((Uuid::parse(id)?, partition.parse().ok()?)),
                [
                    health @ ("whole" | "unproven"),
                    topic,
                    partition,
                    id,
                    flushed_to,
                    ref rest @ ..,
                ] => {
                    let closed = match rest {
                        [bytes, aborted, checksum, ..] => Some(ClosedLog {
                            bytes: bytes.parse().ok()?,
                            aborted: aborted.parse().ok()?,
                            txn_checksum: checksum.parse().ok()?,
                        }),
                        _ => None,
                    };
                    let topic_id = Uuid::parse(id)?;
                    let flushed_to = flushed_to.parse().ok()?;
                    let entry = RosterEntry {
                        topic_id,
                        flushed_to,
                        log_start: match rest {
                            [.., "start", offset] => offset.parse().ok()?,
                            _ => 0,
                        },
                        is_whole: health == "whole",
                        closed,
                    };
                    roster.replicas.insert((topic.into(), partition.parse().ok()?), entry);
                }
                _ => return None,
            }
        }
        Some(roster)
    }

    fn encode(&self) -> String {
        let mut text = match self.state {
            DirState::Unknown => String::new(),
            DirState::Running => "running\n".into(),
            DirState::Stopped { broker_epoch } => format!("stopped {broker_epoch}\n"),
        };
        text.extend(self.is_restored.then_some("restored\n"));
        text.extend(
            self.lost
                .iter()
                .map(|(id, partition)| format!("lost {id} {partition}\n")),
        );
        for ((topic, partition), entry) in &self.replicas {
            let health = if entry.is_whole { "whole" } else { "unproven" };
            let _ = write!(
                text,
                "{health} {topic} {partition} {} {}",
                entry.topic_id, entry.flushed_to
            );
            if let Some(closed) = entry.closed {
                let _ = write!(text, " {} {} {}", closed.bytes, closed.aborted, closed.txn_checksum);
            }
            if entry.log_start > 0 {
                let _ = write!(text, " start {}", entry.log_start);
            }
            text.push('\n');
        }
        text
    }
}

impl Dir {
    /// Changes the roster. If `change` returns `true`, the file is replaced and flushed. After an error, a later
    /// checkpoint does that.
    pub(crate) fn update_roster(&self, change: impl FnOnce(&mut Roster) -> bool) -> io::Result<()> {
        let mut roster = self.roster.lock();
        if change(&mut roster) {
            roster.is_unstored = true;
            replace(&self.path().join(ROSTER), &checksummed::encode(&roster.encode()), true)?;
            roster.is_unstored = false;
        }
        Ok(())
    }

    /// Adds replicas to `Roster::lost`, or removes them.
    pub(crate) fn set_lost(&self, replicas: &[PartitionKey], are_lost: bool) -> io::Result<()> {
        if replicas.is_empty() {
            return Ok(());
        }
        self.update_roster(|roster| {
            let before = roster.lost.len();
            for replica in replicas {
                _ = if are_lost {
                    roster.lost.insert(*replica)
                } else {
                    roster.lost.remove(replica)
                };
            }
            roster.lost.len() != before
        })
    }
}
