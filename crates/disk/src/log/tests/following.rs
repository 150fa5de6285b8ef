//! A follower's shortcuts lead to the same log as the long way.

use crate::log::AppendOptions;
use crate::log::tests::world::{NOW, World, batch, marker, produced, transactional};

/// Has plain batches, those of an idempotent producer, and overlapping transactions.
fn leader(segment_bytes: u32, index_bytes: u32) -> World {
    let world = World::with(|settings| {
        (
            settings.segment_bytes,
            settings.index_bytes,
            settings.index_interval_bytes,
        ) = (segment_bytes, index_bytes, 200);
    });
    for round in 0..12 {
        world.append(&batch(&[NOW + i64::from(round / 2)], 100)).unwrap();
        world.append(&produced(1, 0, round)).unwrap();
        for producer in [3, 4] {
            world.append(&transactional(producer, 0, round)).unwrap();
            if i64::from(round) % producer == 2 {
                let marker = marker(producer, 0, round % 2 == 0);
                world.log.append(&marker, &AppendOptions::coordinator(0), NOW).unwrap();
            }
        }
    }
    world
}

#[test]
fn batches_that_are_written_together_give_the_same_files_as_single_ones() {
    for (segment_bytes, index_bytes) in [(100_000, 1_200), (700, 1_200), (100_000, 40)] {
        let leader = leader(segment_bytes, index_bytes);
        let single = leader.replica();
        let together = leader.replica_with(&[leader.all_batches().concat().into()]);
        assert_eq!(together.names(), single.names());
        for name in single.kafkas_names() {
            let [one, other] = [&single, &together].map(|world| std::fs::read(world.path(&name)).unwrap());
            assert!(one == other, "{name} with {segment_bytes} and {index_bytes} bytes");
        }
        assert_eq!(together.log.producers(), single.log.producers());
    }
}

#[test]
fn a_truncation_leaves_the_producers_as_if_the_records_had_never_come() {
    let leader = leader(2_000, 1_200);
    let batches = leader.all_batches();
    for end in 0..batches.len() {
        let follower = leader.replica_with(&[]);
        let log = &follower.log;
        log.set_replicated(true);
        log.append_as_follower(&batches.concat().into(), 0, NOW).unwrap();
        log.follow_high_watermark(10);
        log.truncate_to(end as i64, NOW).unwrap();
        log.follow_high_watermark(end as i64);
        let state = |World { log, .. }: &World| (log.producers(), log.ongoing_transactions(), log.last_stable_offset());
        assert_eq!(state(&follower), state(&leader.replica_with(&batches[..end])), "{end}");
    }
}
