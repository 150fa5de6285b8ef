//! Static members that return with another member id and get their partitions back, and members of the classic
//! protocol.

use crate::group::consumer::member::MemberInfo;
use crate::group::consumer::testing::{GroupHarness, beat, given, join};
use crate::group::membership::Committer;
use crate::group::records::Record;
use bytes::Bytes;
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::consumer_group_member_metadata_value::{ClassicMemberMetadata, ClassicProtocol};
use ottla_types::ErrorCode;
use std::collections::BTreeMap;

fn fixed(request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        instance_id: Some("i".into()),
        ..request
    }
}

#[test]
fn a_member_that_returns_with_its_instance_id_gets_its_assignment_back() {
    let mut harness = GroupHarness::new(&[]);
    let topic = harness.cluster.topic("t", 2);
    harness.send(&fixed(join("a", &["t"]))).unwrap();
    harness.send(&join("z", &["t"])).unwrap();
    let refused = harness.send(&fixed(join("b", &["t"]))).unwrap_err();
    assert_eq!(refused.error, ErrorCode::UnreleasedInstanceId);
    assert_eq!(
        refused.message,
        "Static member b with instance id i cannot join the group because the instance id is owned by a member."
    );
    let refused = harness.send(&fixed(beat("b", 2))).unwrap_err();
    assert_eq!(refused.error, ErrorCode::FencedInstanceId);
    assert_eq!(
        refused.message,
        "Static member b with instance id i was fenced by member a."
    );
    let answer = harness.send(&fixed(beat("a", -2))).unwrap();
    assert_eq!((answer.member_epoch, answer.heartbeat_interval_ms), (-2, 0));
    // No other member gets the partitions of the static member.
    assert_eq!(given(&harness.send(&beat("z", 3)).unwrap()), None);
    let answer = harness.send(&fixed(join("b", &["t"]))).unwrap();
    assert_eq!((answer.member_epoch, given(&answer)), (3, Some(vec![(topic, vec![0])])));
    assert!(harness.group.member("a").is_none());
    assert_eq!(
        given(&harness.send(&beat("z", 3)).unwrap()),
        Some(vec![(topic, vec![1])])
    );
    // The session timeout of the old member id does not affect the new one.
    harness.sleep(40_000);
    harness.send(&fixed(beat("b", 3))).unwrap();
    harness.send(&beat("z", 3)).unwrap();
    harness.sleep(10_000);
    assert_eq!(harness.group.members().count(), 2);
}

#[test]
fn a_static_member_can_join_again_with_its_own_member_id() {
    let mut harness = GroupHarness::new(&[]);
    let topic = harness.cluster.topic("t", 2);
    let first = harness.send(&fixed(join("a", &["t"]))).unwrap();
    assert_eq!(given(&first), Some(vec![(topic, vec![0, 1])]));
    // The response was lost.
    let written = harness.log.len();
    assert_eq!(harness.send(&fixed(join("a", &["t"]))).as_ref(), Ok(&first));
    // The member was fenced.
    let fenced = harness.send(&fixed(beat("a", 9))).unwrap_err();
    assert_eq!(fenced.error, ErrorCode::FencedMemberEpoch);
    assert_eq!(harness.send(&fixed(join("a", &["t"]))).as_ref(), Ok(&first));
    assert_eq!(harness.log.len(), written);
    // The member has left temporarily. It is updated in place, and not replaced.
    harness.send(&fixed(beat("a", -2))).unwrap();
    assert_eq!(harness.send(&fixed(join("a", &["t"]))), Ok(first));
    let is_assignment = |record: &Record| matches!(record, Record::ConsumerCurrent(_, Some(_)));
    assert!(harness.log[written..].iter().all(is_assignment));
}

#[test]
fn a_member_cannot_join_with_another_instance_id() {
    let mut harness = GroupHarness::new(&[]);
    harness.send(&fixed(join("static", &["t"]))).unwrap();
    harness.send(&join("dynamic", &["t"])).unwrap();
    for (id, instance, owner) in [
        ("static", "j", "a static member with instance id i"),
        ("dynamic", "j", "a dynamic member"),
        ("dynamic", "i", "a dynamic member"),
    ] {
        let request = ConsumerGroupHeartbeatRequest {
            instance_id: Some(instance.into()),
            ..join(id, &["t"])
        };
        let refused = harness.send(&request).unwrap_err();
        let message = format!(
            "Member {id} with instance id {instance} cannot join the group because the member id is already \
             used by {owner}."
        );
        assert_eq!((refused.error, refused.message), (ErrorCode::InvalidRequest, message));
    }
}

#[test]
fn absent_static_members_are_removed_after_the_session_timeout() {
    let mut harness = GroupHarness::new(&[]);
    harness.cluster.topic("t", 1);
    harness.send(&fixed(join("a", &["t"]))).unwrap();
    harness.send(&fixed(beat("a", -2))).unwrap();
    harness.sleep(45_000);
    assert!(harness.group.is_empty());
    let gone = harness.send(&fixed(beat("a", -2))).unwrap_err();
    assert_eq!(
        (gone.error, gone.message.as_str()),
        (ErrorCode::UnknownMemberId, "Instance id i is unknown.")
    );
    harness.send(&fixed(join("b", &["t"]))).unwrap();
    harness.send(&fixed(beat("b", -1))).unwrap();
    assert!(harness.group.is_empty());
}

/// Rewrites the member's record as Kafka writes it for a member that uses the classic protocol.
fn make_classic(harness: &mut GroupHarness, id: &str) {
    let records: Vec<Record> = harness
        .log
        .iter()
        .filter(|record| matches!(record, Record::ConsumerMember(..)))
        .cloned()
        .collect();
    for record in records {
        if let Record::ConsumerMember(key, Some(mut value)) = record
            && key.member_id == id
        {
            value.classic_member_metadata = Some(ClassicMemberMetadata {
                session_timeout_ms: 10_000,
                supported_protocols: vec![ClassicProtocol {
                    name: "range".into(),
                    metadata: Bytes::from_static(b"\0\x01"),
                }],
            });
            let record = Record::ConsumerMember(key, Some(value));
            harness.group.apply(&record);
            harness.log.push(record);
        }
    }
}

#[test]
fn classic_members_keep_their_metadata_until_they_use_the_consumer_protocol() {
    let mut harness = GroupHarness::new(&[]);
    let topic = harness.cluster.topic("t", 2);
    harness.send(&fixed(join("a", &["t"]))).unwrap();
    harness.send(&join("z", &["t"])).unwrap();
    make_classic(&mut harness, "a");
    let loaded = GroupHarness::loaded(&harness.log);
    assert_eq!(loaded.hard_state(), harness.group.hard_state());
    let member = loaded.member("a").unwrap();
    assert_eq!(MemberInfo::from_record(&member.about.to_record()), *member.about);
    let world = harness.world();
    let described = harness.group.describe(&world);
    let kinds: BTreeMap<_, _> = described
        .members
        .iter()
        .map(|member| (member.member_id.as_str(), member.member_type))
        .collect();
    assert_eq!(kinds, BTreeMap::from([("a", 0), ("z", 1)]));
    assert_eq!(
        harness.group.may_fetch(Some("a"), 9).unwrap_err().error,
        ErrorCode::IllegalGeneration
    );
    let committer = Committer {
        member_id: "a",
        instance_id: Some("i"),
        epoch: 9,
        is_transactional: false,
        api_version: 8,
    };
    let ahead = harness.group.may_commit(&committer).unwrap_err();
    assert_eq!(ahead.error, ErrorCode::IllegalGeneration);
    assert_eq!(
        ahead.message,
        "Received generation id 9 is newer than current member epoch 2."
    );
    // A member with the same instance id and the new protocol can take over before the classic member has left.
    let answer = harness.send(&fixed(join("b", &["t"]))).unwrap();
    assert_eq!((answer.member_epoch, given(&answer)), (3, Some(vec![(topic, vec![0])])));
    assert!(!harness.group.member("b").unwrap().is_classic());
}
