use super::*;
use crate::group::Stability;
use crate::group::testing::commit;
use ottla_messages::offset_delete_request::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_messages::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

const WEEK_MS: i64 = 7 * 24 * 3_600_000;

/// Member `b` is at epoch 4. It has had task 1 since epoch 3, and task 0 since epoch 4.
fn world_after_two_rebalances() -> World {
    let mut world = World::new(&[("t", 2)]);
    world.send(join("a", stateless()));
    world.send(join("b", stateless()));
    world.send(owning("a", 2, &[0], &[]));
    assert_eq!(given(&world.send(beat("b", 3))), (3, Some(vec![1])));
    world.send(beat("a", -1));
    assert_eq!(given(&world.send(beat("b", 3))), (4, Some(vec![0, 1])));
    world
}

fn commit_in_transaction(world: &mut World, member: &str, epoch: i32, partition_index: i32) -> ErrorCode {
    let request = TxnOffsetCommitRequest {
        group_id: "g".into(),
        member_id: member.into(),
        generation_id_or_member_epoch: epoch,
        topics: vec![TxnOffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![TxnOffsetCommitRequestPartition {
                partition_index,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    match world.driver.run(Command::CommitInTransaction(Arc::new(request))) {
        Reply::Commit(result) => result.err().unwrap_or(ErrorCode::None),
        _ => panic!("not the reply to a commit"),
    }
}

#[test]
fn an_older_epoch_commits_only_for_tasks_that_the_member_had_then() {
    let mut world = world_after_two_rebalances();
    world.driver.reload();
    for (member, epoch, partition, expected) in [
        ("b", 4, 0, ErrorCode::None),
        ("b", 3, 1, ErrorCode::None),
        ("b", 3, 0, ErrorCode::StaleMemberEpoch),
        ("b", 3, 2, ErrorCode::StaleMemberEpoch),
        ("b", 2, 1, ErrorCode::StaleMemberEpoch),
        ("b", 5, 1, ErrorCode::StaleMemberEpoch),
        ("a", 3, 0, ErrorCode::UnknownMemberId),
    ] {
        let mut request = commit(member, epoch, 7);
        request.topics[0].partitions[0].partition_index = partition;
        let case = format!("{member} at epoch {epoch} for partition {partition}");
        assert_eq!(world.driver.commit_with(9, request), expected, "{case}");
        assert_eq!(
            commit_in_transaction(&mut world, member, epoch, partition),
            expected,
            "{case}"
        );
    }
    assert_eq!(
        world.driver.commit_with(8, commit("b", 4, 7)),
        ErrorCode::UnsupportedVersion
    );
}

#[test]
fn a_tool_commits_only_while_the_group_is_empty_and_an_old_producer_always() {
    let mut world = world_after_two_rebalances();
    assert_eq!(world.driver.commit("", -1, 7), ErrorCode::UnknownMemberId);
    assert_eq!(commit_in_transaction(&mut world, "", -1, 0), ErrorCode::None);
    world.send(beat("b", -1));
    assert_eq!(world.driver.commit("", -1, 7), ErrorCode::None);
    assert_eq!(world.state(), "Empty");
}

#[test]
fn a_member_fetches_offsets_only_with_its_current_epoch() {
    let mut world = world_after_two_rebalances();
    for (member, member_epoch, expected) in [
        (None, -1, ErrorCode::None),
        (Some("b"), 4, ErrorCode::None),
        (Some("b"), 3, ErrorCode::StaleMemberEpoch),
        (Some("a"), 4, ErrorCode::UnknownMemberId),
    ] {
        let request = OffsetFetchRequestGroup {
            group_id: "g".into(),
            member_id: member.map(Into::into),
            member_epoch,
            topics: None,
            ..Default::default()
        };
        let Reply::FetchOffsets(response) = world.driver.run(Command::FetchOffsets(request, Stability::Any)) else {
            panic!("not the reply to a fetch");
        };
        assert_eq!(
            response.error_code,
            expected.code(),
            "{member:?} at epoch {member_epoch}"
        );
    }
}

#[test]
fn offsets_and_the_group_are_deleted_only_without_members() {
    let mut world = world_after_two_rebalances();
    world.driver.commit("b", 4, 7);
    let delete = |world: &mut World| {
        let request = OffsetDeleteRequest {
            group_id: "g".into(),
            topics: vec![OffsetDeleteRequestTopic {
                name: "t".into(),
                partitions: vec![OffsetDeleteRequestPartition { partition_index: 0 }],
            }],
        };
        let replies = [Command::DeleteOffsets(request), Command::Delete("g".into())];
        replies.map(|command| match world.driver.run(command) {
            Reply::DeleteOffsets(response) => ErrorCode::from_code(response.topics[0].partitions[0].error_code),
            Reply::Delete(result) => ErrorCode::from_code(result.error_code),
            _ => panic!("not the reply to a deletion"),
        })
    };
    assert_eq!(
        delete(&mut world),
        [ErrorCode::GroupSubscribedToTopic, ErrorCode::NonEmptyGroup]
    );
    world.send(beat("b", -1));
    assert_eq!(delete(&mut world), [ErrorCode::None; 2]);
    world.driver.compact();
    assert!(world.driver.log.iter().all(|(_, value)| value.is_none()));
    world.driver.reload();
    assert!(world.driver.machine.groups.is_empty());
}

#[test]
fn offsets_expire_once_the_group_is_empty_and_the_group_goes_with_them() {
    let long = (2 * WEEK_MS).to_string();
    let sessions = [
        "group.streams.session.timeout.ms",
        "group.streams.max.session.timeout.ms",
    ];
    let mut world = World::with(&[("t", 1)], &sessions.map(|key| (key, long.as_str())));
    world.send(join("a", stateless()));
    world.driver.commit("a", 2, 7);
    world.driver.sleep(WEEK_MS + 600_000);
    assert_eq!(world.driver.offsets().len(), 1);
    world.send(beat("a", -1));
    world.driver.sleep(600_000);
    assert!(world.driver.offsets().is_empty() && world.driver.machine.groups.is_empty());
}

#[test]
fn an_expired_group_leaves_no_record_behind_wherever_a_batch_is_full() {
    for max_bytes in (400..700).step_by(10) {
        let mut world = World::with(&[("t", 1)], &[("message.max.bytes", &max_bytes.to_string())]);
        for number in 0..10 {
            let group_id = format!("group-{number}").into();
            let joined = Request {
                group_id,
                ..join("a", stateless())
            };
            let group_id = joined.group_id.clone();
            world.send(joined);
            world.send(Request {
                group_id,
                ..beat("a", -1)
            });
        }
        world.driver.sleep(1_200_000);
        assert!(world.driver.machine.groups.is_empty());
        world.driver.compact();
        assert!(world.driver.log.iter().all(|(_, value)| value.is_none()), "{max_bytes}");
    }
}
