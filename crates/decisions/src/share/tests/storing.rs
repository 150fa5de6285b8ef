//! Share partitions together with their coordinator, while both lose their memory.

use super::*;
use crate::metadata::ResourceKind;
use crate::metadata::driver::Driver;
use crate::metadata::testing::Cluster;
use crate::share::AcknowledgeType::{Accept, Release};
use crate::share::{AVAILABLE, Command, Reply, ShareKey, ShareState, ShareStates, StateBatch, StateOperation};
use ottla_messages::config_record::ConfigRecord;
use ottla_types::seeded::SeededRandom;
use ottla_types::topics::SHARE_GROUP_STATE;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A coordinator with one initialized share partition.
struct Store {
    driver: Driver<ShareStates>,
    key: ShareKey,
}

impl Store {
    fn new() -> Store {
        let mut cluster = Cluster::default();
        let key = ShareKey {
            group: "g".into(),
            topic_id: cluster.topic("t", 1),
            partition: 0,
        };
        cluster.topic(SHARE_GROUP_STATE, 1);
        // A low limit must not stop the coordinator.
        cluster.write(ConfigRecord {
            resource_type: ResourceKind::Topic.code(),
            resource_name: SHARE_GROUP_STATE.into(),
            name: "max.message.bytes".into(),
            value: Some("1000".into()),
        });
        let mut driver = Driver::with(&[("share.coordinator.snapshot.update.records.per.snapshot", "7")]);
        driver.world.image = Arc::new(cluster.image());
        let mut store = Store { driver, key };
        store.initialize(1, -1).unwrap();
        store
    }

    fn ask(&mut self, operation: StateOperation) -> Result<ShareState, ErrorCode> {
        match self.driver.run(Command::On(self.key.clone(), operation)) {
            Reply::State(result) => result.map_err(|error| error.code),
            Reply::Snapshots(..) => panic!("not the reply to an operation"),
        }
    }

    fn initialize(&mut self, state_epoch: i32, start_offset: Offset) -> Result<ShareState, ErrorCode> {
        self.ask(StateOperation::Initialize {
            state_epoch,
            start_offset,
        })
    }

    fn load(&mut self, leader_epoch: i32) -> SharePartition {
        SharePartition::new(&self.ask(StateOperation::Read(leader_epoch)).unwrap(), leader_epoch, 0)
    }

    fn write(&mut self, state_epoch: i32, leader_epoch: i32, start_offset: Offset) -> Result<(), ErrorCode> {
        let change = ShareState {
            state_epoch,
            leader_epoch,
            start_offset,
            ..ShareState::ZERO
        };
        self.ask(StateOperation::Write(change)).map(drop)
    }

    fn start_offset(&mut self) -> Offset {
        self.ask(StateOperation::ReadSummary).unwrap().start_offset
    }
}

#[test]
fn a_new_leader_and_a_reset_fence_earlier_writers() {
    let mut store = Store::new();
    store.load(3);
    assert_eq!(store.write(1, 2, 10), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(store.ask(StateOperation::Read(2)), Err(ErrorCode::FencedLeaderEpoch));
    store.initialize(2, 5).unwrap();
    assert_eq!(store.write(1, 3, 10), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(store.initialize(1, 0), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(store.start_offset(), 5);
}

#[test]
fn requests_that_arrive_late_do_not_undo_progress() {
    let mut store = Store::new();
    assert_eq!((store.write(1, 0, 20), store.write(1, 0, 10)), (Ok(()), Ok(())));
    store.initialize(1, -1).unwrap();
    assert_eq!(store.start_offset(), 20);
}

#[test]
fn a_late_write_with_the_same_start_offset_does_not_lower_the_number_of_completed_records() {
    let mut store = Store::new();
    for (start_offset, delivery_complete_count, stored) in [(10, 5, 5), (10, 3, 5), (9, 8, 5), (10, 6, 6), (11, 2, 2)] {
        let change = ShareState {
            state_epoch: 1,
            start_offset,
            delivery_complete_count,
            ..ShareState::ZERO
        };
        store.ask(StateOperation::Write(change)).unwrap();
        let summary = store.ask(StateOperation::ReadSummary).unwrap();
        assert_eq!(summary.delivery_complete_count, stored);
    }
}

#[test]
fn negative_epochs_are_rejected() {
    let mut store = Store::new();
    let errors = [
        store.initialize(-1, 0).err(),
        store.ask(StateOperation::Read(-1)).err(),
        store.write(-1, 0, 0).err(),
        store.write(1, -1, 0).err(),
    ];
    assert_eq!(errors, [Some(ErrorCode::InvalidRequest); 4]);
}

#[test]
fn impossible_state_batches_are_rejected() {
    let mut store = Store::new();
    for (first_offset, last_offset, delivery_state, delivery_count) in
        [(-1, 0, 0, 1), (5, 4, 0, 1), (0, 0, -1, 1), (0, 0, 5, 1), (0, 0, 0, -1)]
    {
        let batch = StateBatch {
            first_offset,
            last_offset,
            delivery_state,
            delivery_count,
        };
        let write = StateOperation::Write(ShareState {
            state_epoch: 1,
            batches: vec![batch],
            ..ShareState::ZERO
        });
        assert_eq!(store.ask(write), Err(ErrorCode::InvalidRequest), "{batch:?}");
    }
}

#[test]
fn a_reset_that_arrives_after_its_repetition_changes_nothing() {
    let mut store = Store::new();
    store.initialize(2, 5).unwrap();
    // Enough writes for a snapshot among them.
    for start_offset in 6..20 {
        store.write(2, 0, start_offset).unwrap();
        store.initialize(2, 5).unwrap();
        assert_eq!(store.start_offset(), start_offset);
    }
    store.initialize(3, 5).unwrap();
    assert_eq!(store.start_offset(), 5, "a new reset has a new epoch");
}

#[test]
fn a_state_may_be_larger_than_a_low_max_message_bytes_but_not_than_a_segment() {
    let released = |offset: Offset| StateBatch {
        first_offset: 2 * offset,
        last_offset: 2 * offset,
        delivery_state: AVAILABLE,
        delivery_count: 1,
    };
    let write = |count| {
        StateOperation::Write(ShareState {
            state_epoch: 1,
            batches: (0..count).map(released).collect(),
            ..ShareState::ZERO
        })
    };
    let mut store = Store::new();
    assert!(store.ask(write(2_000)).is_ok());
    assert_eq!(store.ask(write(60_000)).err(), Some(ErrorCode::UnknownServerError));
    assert_eq!(store.ask(StateOperation::Read(1)).unwrap().batches.len(), 2_000);
}

#[test]
fn the_next_snapshot_removes_the_states_of_deleted_topics() {
    let mut store = Store::new();
    let image = std::mem::take(&mut store.driver.world.image);
    store.driver.run(Command::Snapshot(None));
    store.driver.world.image = image;
    assert_eq!(store.ask(StateOperation::Read(0)), Err(ErrorCode::InvalidRequest));
}

#[test]
fn through_all_failures_no_accepted_record_returns_and_no_other_is_forgotten() {
    const END: Offset = 300;
    let log = log(END);
    let settings = settings();
    for seed in 1..=100 {
        let mut random = SeededRandom(seed);
        let mut store = Store::new();
        let mut epoch = 0;
        let mut partition = store.load(epoch);
        // Records whose acceptance is stored, those for which it is not yet, and those that have had their last chance.
        let mut accepted = BTreeSet::new();
        let mut unstored = Vec::new();
        let mut exhausted = BTreeSet::new();
        for step in 0..1_500 {
            let is_calm = step > 300;
            if is_calm && store.start_offset() == END {
                break;
            }
            let limits = AcquireLimits {
                is_strict: random.below(2) == 0,
                ..limits("a", 1 + random.below(25) as i64)
            };
            for (offsets, count) in fetch(&mut partition, &log, limits, &settings) {
                assert!(count <= settings.delivery_count_limit, "seed {seed}");
                for offset in offsets {
                    assert!(!accepted.contains(&offset), "seed {seed}: {offset} returns");
                    exhausted.extend((count == settings.delivery_count_limit).then_some(offset));
                    match if is_calm { 0 } else { random.below(4) } {
                        0 | 1 => {
                            unstored.extend(report(&mut partition, "a", offset..offset + 1, Accept).map(|()| offset))
                        }
                        2 => report(&mut partition, "a", offset..offset + 1, Release).unwrap(),
                        _ => {}
                    }
                }
            }
            match if is_calm { 0 } else { random.below(10) } {
                0..=5 => {
                    partition.expire(Uptime(i64::MAX), &settings);
                    partition
                        .take_changes()
                        .map(|change| store.ask(StateOperation::Write(change)).unwrap());
                    accepted.extend(unstored.drain(..));
                }
                6 => {
                    epoch += 1;
                    (partition, unstored) = (store.load(epoch), Vec::new());
                }
                7 => {
                    let obsolete = store.driver.log.len();
                    store.driver.run(Command::Snapshot(None));
                    store.driver.log.drain(..obsolete);
                    store.driver.reload();
                }
                _ => {}
            }
        }
        let forgotten = (0..END).find(|offset| !accepted.contains(offset) && !exhausted.contains(offset));
        assert_eq!((forgotten, store.start_offset()), (None, END), "seed {seed}");
    }
}
