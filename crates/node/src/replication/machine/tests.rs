//! Runs the scripts in `scripts/` on the machine of broker 1, whose partition has the replicas 1, 2 and 3.
//!
//! A line that begins with `>` is a command of `World::run` or `World::response`, and one with `#` is a comment. The
//! other lines are the expected text: each event with the state after it, and the actions below. `RECORD=1 cargo test
//! --lib replication::machine` writes that text, for you to read and check.

use super::*;
use crate::replication::leader::FollowerFetch;
use crate::replication::session::FetchPartition;
use ottla_decisions::metadata;
use ottla_disk::log::Missed;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::Compression;
use ottla_types::Uuid;
use std::collections::BTreeMap;
use std::fmt::{Debug, Write};
use std::path::Path;

const OWN: NodeId = 1;
const MAX_LAG_MS: i64 = 30_000;

#[test]
fn each_script_shows_its_expected_text() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/replication/machine/scripts");
    for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let expected = std::fs::read_to_string(&path).unwrap();
        let mut world = World::new();
        for line in expected
            .lines()
            .filter(|line| line.is_empty() || line.starts_with(['>', '#']))
        {
            writeln!(world.text, "{line}").unwrap();
            line.strip_prefix("> ")
                .into_iter()
                .for_each(|command| world.run(command));
        }
        if std::env::var_os("RECORD").is_some() {
            std::fs::write(&path, &world.text).unwrap();
            continue;
        }
        for (index, (found, expected)) in world.text.lines().zip(expected.lines()).enumerate() {
            assert_eq!(found, expected, "{}:{}", path.display(), index + 1);
        }
        assert_eq!(world.text, expected, "{}", path.display());
    }
}

/// The machine, with a log that consists only of its offsets.
struct World {
    machine: ReplicaMachine,
    log: LogFacts,
    unflushed: Unflushed,
    missing_until: Option<Offset>,
    now: i64,
    text: String,
}

/// The words of a command after its name: `key=1`, `key=1,2` or `flag`.
struct Arguments<'a>(BTreeMap<&'a str, &'a str>);

impl Arguments<'_> {
    fn has(&self, flag: &str) -> bool {
        self.0.contains_key(flag)
    }

    fn get(&self, key: &str) -> Option<i64> {
        self.0.get(key).map(|value| value.parse().unwrap())
    }

    fn offset(&self, key: &str) -> Offset {
        self.get(key).unwrap_or(0)
    }

    fn id(&self, key: &str) -> Option<i32> {
        self.get(key).map(|value| value as i32)
    }

    fn ids(&self, key: &str) -> Vec<NodeId> {
        let ids = self.0.get(key).into_iter().flat_map(|ids| ids.split(','));
        ids.map(|id| id.parse().unwrap()).collect()
    }
}

impl World {
    fn new() -> World {
        World {
            machine: ReplicaMachine::new(OWN),
            log: LogFacts::default(),
            unflushed: Unflushed::default(),
            missing_until: None,
            now: 0,
            text: String::new(),
        }
    }

    fn run(&mut self, command: &str) {
        let mut words = command.split(' ');
        let name = words.next().unwrap();
        let given = Arguments(words.map(|word| word.split_once('=').unwrap_or((word, ""))).collect());
        let (log, now) = (self.log, Uptime(self.now));
        match name {
            "restart" => {
                *self = World {
                    text: std::mem::take(&mut self.text),
                    ..World::new()
                }
            }
            "wait" => self.now += given.offset("ms"),
            "log" => self.set_log(&given),
            "metadata" => self.metadata(&given),
            "remove" => self.send(Event::Removed),
            "offer" => self.send(Event::LogOffered(self.epoch())),

            "follower-fetches" => self.follower_fetches(&given),
            "check" => self.check(&given),
            "give-up-end" => self.send(Event::EndGivenUp),

            "records" => self.records(&given),
            "flushed" => {
                self.unflushed = Unflushed::default();
                self.send(Event::CopyFlushed(self.epoch()));
            }

            "damage" => self.send(Event::DamageFound),
            "give-up-damage" => self.send(Event::DamageGivenUp(Vec::from_iter(Some(
                given.offset("from")..given.offset("to"),
            )))),
            "repair-begins" => self.send(Event::RepairBegan(now)),
            "repair-fails" => self.send(Event::RepairFailed(FailedRepair {
                now,
                max_lag_ms: MAX_LAG_MS,
                awaited: given.id("awaited"),
                wasted_bytes: given.offset("wasted_bytes") as u64,
                has_other_replicas: !given.has("alone"),
                needs_replay: log.needs_replay,
                isr_end: [("isr_at_damage", IsrEnd::AtDamage), ("isr_at_end", IsrEnd::AtLogEnd)]
                    .into_iter()
                    .find_map(|(flag, end)| given.has(flag).then_some(end)),
            })),
            "repair-succeeds" => self.send(Event::RepairSucceeded),
            _ => self.respond(&given, self.response(name, &given)),
        }
    }

    /// The leader's responses without records.
    fn response(&self, name: &str, given: &Arguments<'_>) -> Response<'static> {
        let log = self.log;
        let (start, end) = (given.offset("start"), given.offset("end"));
        match name {
            "look-up" => Response::None(self.unflushed),
            "diverging" => Response::Diverging {
                theirs: Diverging {
                    epoch: given.id("last_epoch").or(log.last_epoch).unwrap(),
                    end: given.offset("at"),
                    log_start: start,
                    high_watermark: given.offset("high_watermark"),
                    is_leader_damaged: given.has("leader_damaged"),
                },
                at: given.offset("at"),
                replaces_earlier: given.has("replaces_earlier"),
            },
            "deleted" => Response::Deleted {
                start,
                theirs: given.id("last_epoch").unwrap(),
                own: log.last_epoch,
            },
            "serves" => Response::Serves,
            "question" => {
                let last_epoch = given.id("last_epoch").unwrap_or(-1);
                let common_epoch = log.last_epoch.filter(|own| *own <= last_epoch);
                Response::Question {
                    theirs: Question {
                        start,
                        end,
                        last_epoch,
                        high_watermark: 0,
                    },
                    common: common_epoch.map(|epoch| (epoch, log.end)),
                    committed_epoch: log.last_epoch,
                }
            }
            "tiered" => Response::Tiered,
            "out-of-range" => Response::OutOfRange {
                theirs: Range { start, end },
                skips_tier: given.has("skips_tier"),
                epoch_end: given.get("epoch_end"),
                size: 0,
            },
            _ => panic!("unknown command: {name}"),
        }
    }

    fn epoch(&self) -> LeaderEpoch {
        self.machine.role().leader_epoch
    }

    fn set_log(&mut self, given: &Arguments<'_>) {
        let (end, last_epoch) = (given.offset("end"), given.id("last_epoch"));
        let doubt = given.get("doubtful_from").map(|from| Doubt {
            from,
            last_epoch,
            has_records: from < end,
        });
        self.log = LogFacts {
            start: given.offset("start"),
            end,
            high_watermark: given.get("high_watermark").unwrap_or(end),
            last_epoch,
            is_end_unproven: given.has("unproven") || doubt.is_some(),
            doubt,
            needs_replay: given.has("needs_replay"),
            is_compacted: given.has("compacted"),
            delete_retention_ms: 10_000,
            replaces_deleted_records: given.has("replaces_deleted"),
            is_mirror: given.has("mirror"),
        };
        self.missing_until = given.get("missing_until");
        self.unflushed.has_records = given.has("unflushed");
    }

    fn metadata(&mut self, given: &Arguments<'_>) {
        let mut known = metadata::Partition {
            leader: given.id("leader").unwrap_or(-1),
            leader_epoch: given.id("epoch").unwrap(),
            eligible_leaders: given.ids("eligible"),
            last_known_leaders: given.ids("last_leaders"),
            adding: given.ids("adding"),
            ..metadata::Partition::new(0, vec![OWN, 2, 3], vec![Uuid::ONE; 3], given.ids("isr"))
        };
        if given.has("unclean") {
            known.leader_recovery = metadata::LeaderRecovery::Recovering;
        }
        self.send(Event::Metadata(Metadata {
            known: &known,
            broker_epochs: &BTreeMap::from([(OWN, 0), (2, 0), (3, 0)]),
            lacks_records: given.has("lacks_records"),
            is_end_unproven: self.log.is_end_unproven,
            is_doubtful: self.log.doubt.is_some(),
            can_step_aside: !given.has("old_version"),
            max_lag_ms: MAX_LAG_MS,
            now: Uptime(self.now),
        }));
    }

    fn follower_fetches(&mut self, given: &Arguments<'_>) {
        let (id, offset) = (given.id("id").unwrap(), given.offset("end"));
        let fetch = FollowerFetch {
            id,
            broker_epoch: 0,
            offset,
            log_start: 0,
        };
        let wanted = &FetchPartition {
            offset,
            log_start_offset: 0,
            max_bytes: 1,
            current_leader_epoch: self.epoch(),
            last_fetched_epoch: given.id("last_epoch").unwrap_or(-1),
            report: None,
        };
        for _ in 0..given.get("times").unwrap_or(1) {
            self.send(Event::FollowerHeard {
                fetch,
                wanted,
                now: Uptime(self.now),
            });
        }
    }

    fn check(&mut self, given: &Arguments<'_>) {
        self.send(Event::ComparisonDue(Circumstances {
            now: Uptime(self.now),
            max_ms: MAX_LAG_MS,
            followers: 2,
            active: given.ids("running").into_iter().map(|id| (id, 0)).collect(),
            may_return: vec![2, 3],
            is_alone: !given.has("isr_has_grown"),
            min_insync_replicas: 1,
            is_doubtful: self.log.doubt.is_some(),
            can_step_aside: true,
        }));
    }

    /// A response with one record at `offset`, or with none.
    fn records(&mut self, given: &Arguments<'_>) {
        let records = given.get("offset").map(|base_offset| {
            let mut batch = BatchBuilder::new(BatchSpec {
                base_offset,
                leader_epoch: self.epoch(),
                ..BatchSpec::default()
            });
            batch.push(0, None, None, &[]);
            batch.finish(Compression::NONE)
        });
        let fetched = Fetched {
            records: records.unwrap_or_default(),
            high_watermark: given.offset("high_watermark"),
            log_start: given.offset("start"),
            is_leader_damaged: given.has("leader_damaged"),
            ..Fetched::default()
        };
        let has_gap = given.offset("offset") > self.log.end;
        let inspection = Inspection {
            missed: if has_gap { Missed::Perhaps } else { Missed::Nothing },
            do_epochs_go_back: given.has("epochs_go_back"),
            is_blank: self.log.start == self.log.end,
            now: self.now,
        };
        self.respond(given, Response::Records(&fetched, inspection));
    }

    fn respond(&mut self, given: &Arguments<'_>, response: Response<'_>) {
        let (epoch, log) = (given.id("epoch").unwrap_or(self.epoch()), self.log);
        self.send(Event::Response { epoch, response, log });
    }

    fn send(&mut self, event: Event<'_>) {
        let (name, response) = match &event {
            Event::Response { epoch, response, log } => (
                format!("Response::{}", variant(response)),
                Some((*epoch, *response, log.end)),
            ),
            event => (variant(event), None),
        };
        let actions = self.machine.handle(event);
        writeln!(self.text, "{name} -> {}", describe(&self.machine)).unwrap();
        for action in actions {
            let line = match &action {
                Action::Append {
                    flushes_first: true, ..
                } => "Append, with a flush before the new start".into(),
                Action::Append { .. } | Action::Answer(_) => variant(&action),
                Action::HandOver(fetch) => format!("HandOver({})", fetch.id),
                Action::Fetch(NextFetch { progress, flush }) => {
                    let flush = flush
                        .map(|flush| format!(", after the flush {flush:?}"))
                        .unwrap_or_default();
                    format!("Fetch({}): {:?}{flush}", progress.end, progress.readiness)
                }
                action => format!("{action:?}"),
            };
            writeln!(self.text, "    {line}").unwrap();
            match (action, response) {
                (Action::Reconsider, Some((epoch, response, end))) if end == self.log.end => {
                    self.send(Event::Response {
                        epoch,
                        response,
                        log: self.log,
                    });
                }
                (action, _) => self.carry_out(&action),
            }
        }
    }

    /// Like `replication/actions.rs`.
    fn carry_out(&mut self, action: &Action<'_>) {
        let log = &mut self.log;
        let cut = |log: &mut LogFacts, end: Offset| (log.end, log.high_watermark) = (end, log.high_watermark.min(end));
        let start_at = |log: &mut LogFacts, start| {
            *log = LogFacts {
                start,
                end: start,
                high_watermark: start,
                last_epoch: None,
                needs_replay: false,
                ..*log
            };
        };
        match *action {
            Action::DescribeEnd => self.send(Event::EndDescribed(self.end())),
            Action::Append { fetched, .. } => {
                let appended = ottla_records::batches(&fetched.records)
                    .next()
                    .map(|batch| batch.header);
                if let Some(batch) = appended {
                    (log.end, log.last_epoch) = (batch.next_offset(), Some(batch.leader_epoch));
                    self.unflushed.has_records = true;
                }
                log.high_watermark = fetched.high_watermark.clamp(log.high_watermark, log.end);
                let (log, unflushed) = (*log, self.unflushed);
                self.send(Event::Appended {
                    fetched,
                    has_grown: appended.is_some(),
                    now: self.now,
                    log,
                    unflushed,
                });
            }
            Action::AdvanceHighWatermark(offset) => log.high_watermark = offset,
            Action::AdvanceStart(offset) => log.start = offset,
            Action::DoubtEnd | Action::DoubtFrom(_) => {
                let from = if let Action::DoubtFrom(from) = *action {
                    from
                } else {
                    log.end
                };
                log.doubt.get_or_insert(Doubt {
                    from,
                    last_epoch: log.last_epoch,
                    has_records: from < log.end,
                });
                log.is_end_unproven = true;
            }
            Action::AcceptEnd | Action::BeginEpoch => {
                let end = log
                    .doubt
                    .take()
                    .filter(|_| matches!(action, Action::AcceptEnd))
                    .map_or(log.end, |doubt| doubt.from);
                cut(log, end);
                log.is_end_unproven = false;
            }
            Action::Truncate(offset) => cut(log, offset),
            Action::CutUncommitted => {
                log.end = log.high_watermark;
                self.send(Event::UncommittedCut);
            }
            Action::StartAt(start) => {
                start_at(log, start);
                self.send(Event::Emptied);
            }
            Action::CopyAgain(start) => start_at(log, start.unwrap_or(log.start)),
            Action::Answer(overlap) => {
                self.send(Event::ReadyToAnswer {
                    overlap,
                    log: self.log,
                    end: self.end(),
                    was_lost: false,
                });
            }
            _ => {}
        }
    }

    fn end(&self) -> LogEnd {
        LogEnd {
            start: self.log.start,
            high_watermark: self.log.high_watermark,
            end: self.log.end,
            last_epoch: self.log.last_epoch,
            doubtful_from: self.log.doubt.map(|doubt| doubt.from),
            missing_until: self.missing_until,
            ..LogEnd::default()
        }
    }
}

/// The state, and what else a script has to show.
fn describe(machine: &ReplicaMachine) -> String {
    let mut parts = vec![variant(&machine.state)];
    parts.extend(
        machine
            .follower()
            .and_then(|memory| memory.copy)
            .map(|copy| format!("copy {}", copy.attempts)),
    );
    parts.extend(machine.awaited_follower().map(|id| format!("awaits {id}")));
    let repair = machine.repair();
    if !matches!(repair, Repair::NotNeeded) {
        parts.push(format!("repair {}", variant(repair)));
        parts.extend(repair.next_at().map(|at| format!("next attempt at {} ms", at.0)));
        parts.extend(repair.awaited().map(|id| format!("misses {id}")));
        parts.extend(
            repair
                .accepted_loss()
                .iter()
                .map(|range| format!("may give up {range:?}")),
        );
    }
    parts.join(", ")
}

fn variant(value: &impl Debug) -> String {
    format!("{value:?}")
        .chars()
        .take_while(char::is_ascii_alphabetic)
        .collect()
}
