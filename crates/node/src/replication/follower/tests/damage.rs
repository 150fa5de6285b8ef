//! Tests of replicas whose log has a damaged batch.

use super::*;

/// A follower in the ISR with ten records, one of which has another byte at this position of its batch.
fn damaged(folder: &Scratch, offset: u64, position: u64) -> Partition {
    let partition = intact(folder);
    let log = partition.log();
    let file = std::fs::File::options()
        .write(true)
        .open(log.path().join("00000000000000000000.log"));
    std::os::unix::fs::FileExt::write_all_at(&file.unwrap(), &[64], offset * log.size() / 10 + position).unwrap();
    partition.follow_metadata(&follows_with(Uuid::ONE, vec![LEADER, OWN]));
    partition
}

#[test]
fn a_log_in_which_damage_is_found_during_its_move_is_not_replaced() {
    let folder = Scratch::make().unwrap();
    let partition = damaged(&folder, 5, 65);
    let log = partition.log();
    let replace = || partition.replace_log(|| Ok::<_, ()>(Some(log.clone())));
    assert_eq!(replace(), Ok(true));
    assert!(partition.finds_damage(5, 1));
    assert_eq!(replace(), Ok(false));
}

#[test]
fn verification_does_not_skip_records_after_a_raised_base_offset() {
    let folder = Scratch::make().unwrap();
    let partition = damaged(&folder, 9, 7);
    let log = partition.log();
    log.roll(0).unwrap();
    for offset in 10..100 {
        log.append_as_follower(&record_of_epoch(offset, 0), 0, 0).unwrap();
    }
    let verified = partition.check(0..100, u32::MAX).unwrap();
    assert_eq!(
        (verified.next_offset, log.integrity.damage_in(0..100)),
        (10, Some(9..10))
    );
}

#[test]
fn a_follower_that_is_elected_during_its_repair_knows_that_its_last_batch_is_damaged() {
    let folder = Scratch::make().unwrap();
    let partition = damaged(&folder, 9, 65);
    partition.log().advance_high_watermark(10);
    assert!(partition.finds_damage(0, u32::MAX));
    assert_eq!(take(&partition, 1, &Step::LookUp, 0).unwrap().end, 10);
    partition.follow_metadata(&metadata::Partition {
        leader: OWN,
        leader_epoch: 2,
        ..follows_with(Uuid::ONE, vec![OWN])
    });
    let log = partition.log();
    assert_eq!((log.integrity.damage_in(0..10), log.end_offset()), (Some(9..10), 10));
    assert!(log.read(9, 1, true, 10).is_err_and(|error| error.is_damage()));
}

#[test]
fn a_leader_with_holes_still_passes_on_what_was_deleted() {
    let (own, theirs) = (Scratch::make().unwrap(), Scratch::make().unwrap());
    let partition = returning(&own, false);
    let leader = damaged(&theirs, 5, 65);
    assert!(leader.finds_damage(5, 1));
    let sent = describe_log(&leader.log(), &FIRST_FETCH, 2).unwrap();
    assert!(sent.is_damaged);
    let fetched = Fetched {
        is_leader_damaged: true,
        ..response(record_at(1), 2, sent.start)
    };
    assert_eq!(append(&partition, 1, &fetched, 0).unwrap().log_start, 2);
}
