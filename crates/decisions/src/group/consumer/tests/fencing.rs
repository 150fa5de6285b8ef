//! Member epochs, timeouts, and the right to commit offsets.

use crate::group::consumer::member::{CurrentAssignment, PartitionEpochs};
use crate::group::consumer::testing::{GroupHarness, beat, given, join, owning};
use crate::group::membership::Committer;
use compact_str::CompactString;
use ottla_types::ErrorCode;

#[test]
fn heartbeats_with_a_wrong_member_epoch_are_fenced() {
    let mut harness = GroupHarness::new(&[]);
    let topic = harness.cluster.topic("t", 2);
    harness.send(&join("a", &["t"])).unwrap();
    harness.send(&join("b", &["t"])).unwrap();
    harness.send(&owning("a", 2, &[(topic, &[0, 1])])).unwrap();
    assert_eq!(harness.send(&owning("a", 2, &[(topic, &[0])])).unwrap().member_epoch, 3);
    let fenced = |harness: &mut GroupHarness, request| harness.send(&request).unwrap_err();
    assert_eq!(
        fenced(&mut harness, beat("a", 4)).message,
        "The consumer group member has a greater member epoch (4) than the one known by the group coordinator (3). \
         The member must abandon all its partitions and rejoin."
    );
    // A member that missed the response with its new epoch may send the previous one, but only with partitions that it
    // was assigned.
    assert_eq!(harness.send(&owning("a", 2, &[(topic, &[0])])).unwrap().member_epoch, 3);
    for request in [owning("a", 2, &[(topic, &[0, 1])]), beat("a", 2), owning("a", 1, &[])] {
        assert_eq!(fenced(&mut harness, request).error, ErrorCode::FencedMemberEpoch);
    }
    let unknown = fenced(&mut harness, beat("z", 3));
    assert_eq!(unknown.error, ErrorCode::UnknownMemberId);
    assert_eq!(unknown.message, "Member z is not a member of group g.");
    assert_eq!(fenced(&mut harness, beat("z", -1)).error, ErrorCode::UnknownMemberId);
    // A member that joins again with epoch 0 is accepted.
    let answer = harness.send(&join("a", &["t"])).unwrap();
    assert_eq!((answer.member_epoch, given(&answer)), (3, Some(vec![(topic, vec![0])])));
}

#[test]
fn members_without_heartbeats_are_removed_after_the_session_timeout() {
    let mut harness = GroupHarness::new(&[]);
    let topic = harness.cluster.topic("t", 2);
    harness.send(&join("a", &["t"])).unwrap();
    harness.send(&join("b", &["t"])).unwrap();
    harness.sleep(44_999);
    harness.send(&beat("b", 3)).unwrap();
    harness.sleep(1);
    assert!(harness.group.member("a").is_none());
    let answer = harness.send(&beat("b", 3)).unwrap();
    assert_eq!(
        (answer.member_epoch, given(&answer)),
        (4, Some(vec![(topic, vec![0, 1])]))
    );
}

#[test]
fn members_that_do_not_revoke_partitions_in_time_are_removed() {
    let mut harness = GroupHarness::new(&[]);
    let topic = harness.cluster.topic("t", 2);
    harness.send(&join("a", &["t"])).unwrap();
    harness.send(&join("b", &["t"])).unwrap();
    harness.send(&owning("a", 2, &[(topic, &[0, 1])])).unwrap();
    harness.sleep(29_999);
    harness.send(&owning("a", 2, &[(topic, &[0, 1])])).unwrap();
    harness.send(&beat("b", 3)).unwrap();
    assert!(harness.group.member("a").is_some());
    harness.sleep(1);
    assert!(harness.group.member("a").is_none());
    assert_eq!(
        given(&harness.send(&beat("b", 3)).unwrap()),
        Some(vec![(topic, vec![0, 1])])
    );
}

#[test]
fn session_and_rebalance_timeouts_restart_when_a_group_is_loaded() {
    let mut harness = GroupHarness::new(&[]);
    let topic = harness.cluster.topic("t", 2);
    harness.send(&join("a", &["t"])).unwrap();
    harness.send(&join("b", &["t"])).unwrap();
    harness.send(&owning("a", 2, &[(topic, &[0, 1])])).unwrap();
    harness.group = GroupHarness::loaded(&harness.log);
    let world = harness.world();
    harness.timers = harness
        .group
        .loaded(&world)
        .into_iter()
        .filter_map(|(timer, due)| Some((timer, due?)))
        .collect();
    assert_eq!(harness.timers.len(), 3);
    harness.sleep(30_000);
    assert!(harness.group.member("a").is_none());
    harness.sleep(15_000);
    assert!(harness.group.is_empty());
}

#[test]
fn a_log_may_contain_the_new_owner_of_a_partition_before_its_revocation() {
    let mut harness = GroupHarness::new(&[]);
    let topic = harness.cluster.topic("t", 1);
    harness.send(&join("a", &["t"])).unwrap();
    let held = harness.group.member("a").unwrap().standing.clone();
    harness.send(&join("b", &["t"])).unwrap();
    let free = CurrentAssignment {
        assigned: PartitionEpochs::new(),
        ..(*held).clone()
    };
    let record = |harness: &GroupHarness, id: &str, standing: &CurrentAssignment| {
        harness.group.current_record(&id.into(), Some(standing))
    };
    for (id, standing) in [("b", &*held), ("a", &free)] {
        let record = record(&harness, id, standing);
        harness.group.apply(&record);
    }
    assert_eq!(
        harness.group.index.owner(topic, 0).map(CompactString::as_str),
        Some("b")
    );
    // Tombstones of unknown members change nothing.
    let before = harness.group.hard_state();
    harness
        .group
        .member_tombstones(&"z".into())
        .iter()
        .for_each(|record| harness.group.apply(record));
    assert_eq!(harness.group.hard_state(), before);
}

#[test]
fn the_number_of_members_is_limited_by_group_consumer_max_size() {
    let mut harness = GroupHarness::new(&[("group.consumer.max.size", "1")]);
    harness.cluster.topic("t", 2);
    harness.send(&join("a", &["t"])).unwrap();
    let full = harness.send(&join("b", &["t"])).unwrap_err();
    assert_eq!(full.error, ErrorCode::GroupMaxSizeReached);
    assert_eq!(
        full.message,
        "The consumer group has reached its maximum capacity of 1 members."
    );
    assert!(harness.send(&join("a", &["t"])).is_ok());
}

#[test]
fn members_with_an_old_epoch_can_commit_only_for_partitions_they_still_own() {
    let mut harness = GroupHarness::new(&[]);
    let topic = harness.cluster.topic("t", 2);
    let committer = |member_id, epoch| Committer {
        member_id,
        instance_id: None,
        epoch,
        is_transactional: false,
        api_version: 9,
    };
    assert!(harness.group.may_commit(&committer("", -1)).is_ok());
    harness.send(&join("a", &["t"])).unwrap();
    harness.send(&join("b", &["t"])).unwrap();
    harness.send(&owning("a", 2, &[])).unwrap();
    harness.send(&beat("b", 3)).unwrap();
    let group = &harness.group;
    let refused = |committer: Committer<'_>| group.may_commit(&committer).unwrap_err();
    assert_eq!(refused(committer("", -1)).error, ErrorCode::UnknownMemberId);
    assert_eq!(refused(committer("z", 3)).error, ErrorCode::UnknownMemberId);
    let ahead = refused(committer("a", 4));
    assert_eq!(ahead.error, ErrorCode::StaleMemberEpoch);
    assert_eq!(
        ahead.message,
        "Received member epoch 4 is newer than current member epoch 3."
    );
    let old = Committer {
        api_version: 8,
        ..committer("a", 3)
    };
    assert_eq!(refused(old).error, ErrorCode::UnsupportedVersion);
    let silent = Committer {
        is_transactional: true,
        ..committer("", -1)
    };
    assert!(group.may_commit(&silent).is_ok());
    let current = group.may_commit(&committer("a", 3)).unwrap();
    assert!(current.check("t", topic, 1).is_ok());
    // The member has had partition 0 since epoch 2, and no longer has partition 1.
    let late = group.may_commit(&committer("a", 2)).unwrap();
    assert!(late.check("t", topic, 0).is_ok());
    let gone = late.check("t", topic, 1).unwrap_err();
    assert_eq!(
        gone.message,
        "Partition t-1 is not assigned or pending revocation for member."
    );
    let later = group
        .may_commit(&committer("b", 2))
        .unwrap()
        .check("t", topic, 1)
        .unwrap_err();
    assert_eq!(later.error, ErrorCode::StaleMemberEpoch);
    assert_eq!(
        later.message,
        "Received member epoch 2 is older than assignment epoch 3 for partition t-1."
    );
    assert!(group.may_fetch(None, -1).is_ok());
    assert!(group.may_fetch(Some("a"), 3).is_ok());
    let stale = group.may_fetch(Some("a"), 2).unwrap_err();
    assert_eq!(
        stale.message,
        "The received member epoch 2 does not match the expected member epoch 3."
    );
    assert_eq!(
        group.may_fetch(Some("z"), 2).unwrap_err().error,
        ErrorCode::UnknownMemberId
    );
}
