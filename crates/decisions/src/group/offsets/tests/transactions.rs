//! Offsets that producers commit within their transactions.

use crate::group::testing::{Driver, INITIAL_DELAY_MS};
use crate::group::{Command, Reply, Stability};
use crate::machine::{Machine, Ticket};
use ottla_messages::offset_delete_request::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use ottla_messages::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_types::{ErrorCode, ProducerId};
use std::sync::Arc;

/// Appends and applies the records separately, as the coordinator runtime does for transactional commits.
pub fn commit_as(driver: &mut Driver, producer: ProducerId, request: TxnOffsetCommitRequest) -> ErrorCode {
    let command = Command::CommitInTransaction(Arc::new(request));
    let ticket = Ticket(u64::MAX);
    let decision = driver.machine.decide(&driver.world, ticket, command);
    for record in &decision.records {
        driver.machine.apply_pending(producer, record);
    }
    match decision.replies.as_slice() {
        [(_, Reply::Commit(judged))] => judged.err().unwrap_or(ErrorCode::None),
        _ => panic!("not a commit"),
    }
}

pub fn request(member: &str, generation_id: i32, committed_offset: i64) -> TxnOffsetCommitRequest {
    let partition = TxnOffsetCommitRequestPartition {
        committed_offset,
        ..Default::default()
    };
    let topic = TxnOffsetCommitRequestTopic {
        name: "t".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    TxnOffsetCommitRequest {
        group_id: "g".into(),
        generation_id_or_member_epoch: generation_id,
        member_id: member.into(),
        topics: vec![topic],
        ..Default::default()
    }
}

/// Returns the committed offset of `t-0`, or the error.
pub fn fetch(driver: &mut Driver, stability: Stability) -> Result<i64, ErrorCode> {
    let topic = OffsetFetchRequestTopics {
        name: "t".into(),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let request = OffsetFetchRequestGroup {
        group_id: "g".into(),
        topics: Some(vec![topic]),
        ..Default::default()
    };
    let Reply::FetchOffsets(response) = driver.run(Command::FetchOffsets(request, stability)) else {
        panic!("not a fetch");
    };
    let partition = &response.topics[0].partitions[0];
    match ErrorCode::from_code(partition.error_code) {
        ErrorCode::None => Ok(partition.committed_offset),
        error => Err(error),
    }
}

#[test]
fn transactional_offsets_become_visible_when_the_transaction_commits() {
    for (committed, expected) in [(true, 8), (false, 3)] {
        let mut driver = Driver::new();
        assert_eq!(driver.commit("", -1, 3), ErrorCode::None);
        assert_eq!(commit_as(&mut driver, 5, request("", -1, 8)), ErrorCode::None);
        assert_eq!(fetch(&mut driver, Stability::Any), Ok(3));
        let unstable = Err(ErrorCode::UnstableOffsetCommit);
        assert_eq!(fetch(&mut driver, Stability::Required), unstable);
        driver.machine.transaction_ended(6, true);
        assert_eq!(fetch(&mut driver, Stability::Required), unstable, "another's");
        driver.machine.transaction_ended(5, committed);
        driver.machine.transaction_ended(5, !committed);
        assert_eq!(fetch(&mut driver, Stability::Required), Ok(expected));
    }
}

#[test]
fn the_offset_commit_that_was_written_last_wins() {
    let mut driver = Driver::new();
    commit_as(&mut driver, 5, request("", -1, 1));
    commit_as(&mut driver, 6, request("", -1, 2));
    driver.machine.transaction_ended(6, true);
    driver.machine.transaction_ended(5, true);
    assert_eq!(fetch(&mut driver, Stability::Required), Ok(2));

    commit_as(&mut driver, 5, request("", -1, 3));
    assert_eq!(driver.commit("", -1, 4), ErrorCode::None);
    driver.machine.transaction_ended(5, true);
    assert_eq!(fetch(&mut driver, Stability::Required), Ok(4));

    commit_as(&mut driver, 5, request("", -1, 5));
    assert_eq!(driver.commit("", -1, 6), ErrorCode::None);
    commit_as(&mut driver, 5, request("", -1, 7));
    driver.machine.transaction_ended(5, true);
    assert_eq!(fetch(&mut driver, Stability::Required), Ok(7));
}

#[test]
fn deleted_pending_offsets_are_not_restored_by_a_transaction_commit() {
    let delete_offset = || {
        let partition = OffsetDeleteRequestPartition { partition_index: 0 };
        let topic = OffsetDeleteRequestTopic {
            name: "t".into(),
            partitions: vec![partition],
        };
        Command::DeleteOffsets(OffsetDeleteRequest {
            group_id: "g".into(),
            topics: vec![topic],
        })
    };
    let delete_topic = || Command::TopicsDeleted([("t".into(), Default::default())].into());
    let delete_group = || Command::Delete("g".into());
    let ways: [&dyn Fn() -> Command; 3] = [&delete_offset, &delete_topic, &delete_group];
    for (way, delete) in ways.into_iter().enumerate() {
        let mut driver = Driver::new();
        commit_as(&mut driver, 5, request("", -1, 8));
        driver.run(delete());
        assert_eq!(fetch(&mut driver, Stability::Required), Ok(-1), "{way}");
        driver.machine.transaction_ended(5, true);
        assert_eq!(fetch(&mut driver, Stability::Required), Ok(-1), "{way}");
    }
}

#[test]
fn a_group_with_an_open_transaction_does_not_expire() {
    const MONTH_MS: i64 = 30 * 24 * 60 * 60 * 1000;
    let mut driver = Driver::new();
    assert_eq!(driver.commit("", -1, 3), ErrorCode::None);
    commit_as(&mut driver, 5, request("", -1, 8));
    driver.sleep(MONTH_MS);
    assert_eq!(fetch(&mut driver, Stability::Any), Ok(3));
    driver.machine.transaction_ended(5, false);
    driver.sleep(MONTH_MS);
    assert_eq!(fetch(&mut driver, Stability::Any), Ok(-1));
}

#[test]
fn transactional_offset_commits_with_a_wrong_member_or_generation_are_refused() {
    let mut driver = Driver::new();
    assert_eq!(
        commit_as(&mut driver, 5, request("", 0, 1)),
        ErrorCode::GroupIdNotFound,
        "there is no group"
    );
    let (member, joining) = driver.arrive();
    driver.sleep(INITIAL_DELAY_MS);
    let generation = driver.joined(joining).generation_id;
    for (case, member, generation, expected) in [
        ("nobody is named", "", -1, ErrorCode::None),
        (
            "a member, before it has its partitions",
            &*member,
            generation,
            ErrorCode::None,
        ),
        (
            "an old generation",
            &*member,
            generation - 1,
            ErrorCode::IllegalGeneration,
        ),
        ("a stranger", "x", generation, ErrorCode::UnknownMemberId),
    ] {
        assert_eq!(
            commit_as(&mut driver, 5, request(member, generation, 1)),
            expected,
            "{case}"
        );
    }
}

#[test]
fn a_transactional_commit_that_is_too_large_is_rejected() {
    let mut driver = Driver::with(&[("message.max.bytes", "1000")]);
    let mut request = request("", -1, 7);
    request.topics[0].partitions[0].committed_metadata = Some("x".repeat(1000).into());
    assert_eq!(commit_as(&mut driver, 1, request), ErrorCode::InvalidCommitOffsetSize);
}
