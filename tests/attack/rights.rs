//! Many ACLs or tokens, and requests that name many resources: the cost must not be the product of both.

use crate::stranger;
use crate::support::client::{Client, frame};
use crate::support::waiting::wait_until;
use crate::support::{TestFolder, roles, users};
use ottla_messages::create_acls_request::{AclCreation, CreateAclsRequest};
use ottla_messages::create_acls_response::CreateAclsResponse;
use ottla_messages::create_delegation_token_request::{CreatableRenewers, CreateDelegationTokenRequest};
use ottla_messages::create_delegation_token_response::CreateDelegationTokenResponse;
use ottla_messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use ottla_messages::delete_acls_response::DeleteAclsResponse;
use ottla_messages::describe_delegation_token_request::{DescribeDelegationTokenOwner, DescribeDelegationTokenRequest};
use ottla_messages::describe_delegation_token_response::DescribeDelegationTokenResponse;
use ottla_messages::describe_topic_partitions_request::DescribeTopicPartitionsRequest;
use ottla_messages::describe_topic_partitions_response::DescribeTopicPartitionsResponse;
use ottla_messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_messages::metadata_response::MetadataResponse;
use ottla_messages::produce_request as produce;
use ottla_messages::produce_request::ProduceRequest;
use std::io::Write;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

const ANY: i8 = 1;
const TOPIC: i8 = 2;
const INVALID_REQUEST: i16 = 42;
const POLICY_VIOLATION: i16 = 44;
const TOPIC_DENIED: i16 = 29;
const CLUSTER_DENIED: i16 = 31;
/// Maximum CPU time in a debug build. Quadratic code takes several times as long.
const MAX_CPU_TIME: Duration = Duration::from_secs(5);
const MEMORY: usize = 400 << 20;

fn creations(names: impl Iterator<Item = usize>) -> CreateAclsRequest {
    let creation = |number| AclCreation {
        resource_type: TOPIC,
        resource_name: format!("topic-{number}").into(),
        resource_pattern_type: 3,
        principal: "User:alice".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
    };
    CreateAclsRequest {
        creations: names.map(creation).collect(),
    }
}

fn create(admin: &mut Client, names: impl Iterator<Item = usize>) {
    let answer: CreateAclsResponse = admin.call(3, &creations(names)).unwrap();
    assert!(answer.results.iter().all(|result| result.error_code == 0));
}

fn delete(admin: &mut Client, names: impl Iterator<Item = Option<String>>) -> DeleteAclsResponse {
    let filter = |name: Option<String>| DeleteAclsFilter {
        resource_type_filter: ANY,
        resource_name_filter: name.map(|name| name.into()),
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let request = DeleteAclsRequest {
        filters: names.map(filter).collect(),
    };
    admin.call(3, &request).unwrap()
}

#[test]
fn deleting_acls_by_resource_name_does_not_scan_all_acls() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut admin = users::come(broker.address(), "admin");
    for from in [0, 10_000, 20_000] {
        create(&mut admin, from..from + 10_000);
    }
    let before = broker.processor_time();
    let answer = delete(
        &mut admin,
        (0..5_000).map(|number| Some(format!("topic-{}", number * 6))),
    );
    let cost = broker.processor_time() - before;
    assert!(
        answer
            .filter_results
            .iter()
            .all(|result| result.matching_acls.len() == 1)
    );
    assert!(cost < MAX_CPU_TIME, "{cost:?}");
}

#[test]
fn delete_acls_requests_whose_matches_have_too_many_bytes_are_refused() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut admin = users::come(broker.address(), "admin");
    let mut long = creations(0..1);
    long.creations[0].resource_name = "x".repeat(30_000).into();
    let _: CreateAclsResponse = admin.call(3, &long).unwrap();
    for (filters, expected) in [(1_000, (INVALID_REQUEST, 0)), (1, (0, 1))] {
        let first = delete(&mut admin, (0..filters).map(|_| None)).filter_results.remove(0);
        assert_eq!((first.error_code, first.matching_acls.len()), expected);
    }
}

#[test]
fn delete_acls_requests_with_too_many_matches_are_refused() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut admin = users::come(broker.address(), "admin");
    create(&mut admin, 0..1_000);
    let answer = delete(&mut admin, (0..10_000).map(|_| None));
    assert_eq!(answer.filter_results.len(), 10_000);
    assert!(
        answer
            .filter_results
            .iter()
            .all(|result| result.error_code == INVALID_REQUEST)
    );
    let memory = broker.memory();
    assert!(memory.is_none_or(|memory| memory.peak < MEMORY), "{memory:?}");
    let answer = delete(&mut admin, [None, None].into_iter());
    assert!(
        answer
            .filter_results
            .iter()
            .all(|result| result.matching_acls.len() == 1_000)
    );
}

#[test]
fn describing_delegation_tokens_of_many_owners_is_cheap() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path())
        .set("delegation.token.secret.key", "signed-with-this")
        .start();
    let mut alice = users::come(broker.address(), "alice");
    for _ in 0..1_000 {
        let answer: CreateDelegationTokenResponse = alice.call(3, &CreateDelegationTokenRequest::default()).unwrap();
        assert_eq!(answer.error_code, 0);
    }
    let owner = |number| DescribeDelegationTokenOwner {
        principal_type: "User".into(),
        principal_name: match number {
            0 => "alice".into(),
            _ => format!("somebody-{number}").into(),
        },
    };
    let request = DescribeDelegationTokenRequest {
        owners: Some((0..300_000).rev().map(owner).collect()),
    };
    let before = broker.processor_time();
    let answer: DescribeDelegationTokenResponse = alice.call(3, &request).unwrap();
    let cost = broker.processor_time() - before;
    assert_eq!(answer.tokens.len(), 1_000);
    assert!(cost < MAX_CPU_TIME, "{cost:?}");
}

#[test]
fn a_user_without_permissions_cannot_fill_the_memory_with_delegation_tokens() {
    let folder = TestFolder::make();
    let start = || {
        let broker = users::broker(folder.path());
        broker.set("delegation.token.secret.key", "signed-with-this").start()
    };
    let with_renewers = |count: usize| CreateDelegationTokenRequest {
        renewers: (0..count)
            .map(|number| CreatableRenewers {
                principal_type: "User".into(),
                principal_name: format!("{number:0>40}").into(),
            })
            .collect(),
        ..CreateDelegationTokenRequest::default()
    };
    let make = |client: &mut Client, renewers: usize| {
        let answer: CreateDelegationTokenResponse = client.call(3, &with_renewers(renewers)).unwrap();
        answer.error_code
    };
    let broker = start();
    let mut alice = users::come(broker.address(), "alice");
    let made = (0..30).filter(|_| make(&mut alice, 100_000) == 0).count();
    assert!((1..10).contains(&made), "{made}");
    let memory = broker.memory();
    assert!(memory.is_none_or(|memory| memory.peak < MEMORY), "{memory:?}");
    let mut bob = users::come(broker.address(), "bob");
    assert_eq!(make(&mut bob, 2), 0, "others may make theirs");
    assert!(broker.stop().0);
    // After a restart, the broker must count the existing tokens again.
    let broker = start();
    let mut alice = users::come(broker.address(), "alice");
    assert_eq!(make(&mut alice, 100_000), POLICY_VIOLATION);
}

#[test]
fn many_denials_of_one_user_do_not_hide_those_of_others_in_the_audit_log() {
    const NAMES: usize = 20_000;
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut admin = users::come(broker.address(), "admin");
    assert_eq!(admin.create_topic("hidden", 1, &[]).unwrap(), 0);
    let mut alice = users::come(broker.address(), "alice");
    let page = DescribeTopicPartitionsRequest {
        response_partition_limit: 10,
        ..DescribeTopicPartitionsRequest::default()
    };
    let shown: DescribeTopicPartitionsResponse = alice.call(0, &page).unwrap();
    assert!(shown.topics.is_empty());
    let named = |number: usize| MetadataRequestTopic {
        name: Some(format!("made-up-{number}").into()),
        ..MetadataRequestTopic::default()
    };
    let request = MetadataRequest {
        topics: Some((0..NAMES).map(named).collect()),
        ..MetadataRequest::default()
    };
    let answer: MetadataResponse = alice.call(9, &request).unwrap();
    assert_eq!(answer.topics.len(), NAMES);
    let mut bob = users::come(broker.address(), "bob");
    assert_eq!(bob.create_topic("of-bob", 1, &[]).unwrap(), TOPIC_DENIED);
    let (_, said) = broker.stop();
    assert!(said.contains("of-bob"), "{said}");
    assert!(said.contains("User:alice is Denied 19900 more operations"), "{said}");
    assert!(said.lines().count() < 200, "{said}");
    assert!(!said.contains("LITERAL:hidden"), "nobody has named it: {said}");
}

#[test]
fn refusals_with_long_names_do_not_push_others_out_of_the_audit_log() {
    const REQUESTS: usize = 50;
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let named = |number: usize| MetadataRequestTopic {
        name: Some(format!("{number}{}", "x".repeat(30_000)).into()),
        ..MetadataRequestTopic::default()
    };
    let request = MetadataRequest {
        topics: Some((0..100).map(named).collect()),
        ..MetadataRequest::default()
    };
    let mut alice = users::come(broker.address(), "alice");
    let mut bob = users::come(broker.address(), "bob");
    for number in 0..REQUESTS {
        alice.ask(9, &request).unwrap();
        let topic = format!("of-bob-{number}");
        assert_eq!(bob.create_topic(&topic, 1, &[]).unwrap(), TOPIC_DENIED);
        alice.read_frame().unwrap();
    }
    let (_, said) = broker.stop();
    let missing: Vec<usize> = (0..REQUESTS)
        .filter(|number| !said.contains(&format!("LITERAL:of-bob-{number} ")))
        .collect();
    assert!(missing.is_empty(), "{missing:?}");
    assert!(said.contains("User:alice is Denied operation"));
}

#[test]
fn large_unauthorized_requests_delay_no_authorized_client() {
    const CHANGES: usize = 5;
    let folder = TestFolder::make();
    roles::format(folder.path(), 100, roles::CLUSTER, &["controller"]);
    roles::format(folder.path(), 1, roles::CLUSTER, &["data"]);
    let controller = roles::controller(folder.path())
        .set("authorizer.class.name", users::AUTHORIZER)
        .set("super.users", "User:admin;User:ANONYMOUS")
        .start();
    let broker = users::broker(&folder.join("data"));
    let broker = roles::broker(broker, 1, controller.port)
        .set(
            "listener.security.protocol.map",
            "CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
        )
        .start();
    let request = creations(0..100_000);
    let refused = AtomicUsize::new(0);
    let ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                let mut alice = users::come(broker.address(), "alice");
                while !ended.load(Ordering::Relaxed) {
                    let answer: CreateAclsResponse = alice.call(3, &request).unwrap();
                    assert!(answer.results.iter().all(|result| result.error_code == CLUSTER_DENIED));
                    refused.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        // By then the other requests are queued.
        wait_until(|| refused.load(Ordering::Relaxed) >= 8);
        let mut admin = users::come(broker.address(), "admin");
        let before = refused.load(Ordering::Relaxed);
        let created = (0..CHANGES).map(|number| admin.create_topic(&format!("t{number}"), 1, &[]));
        let created: Vec<_> = created.collect();
        let meanwhile = refused.load(Ordering::Relaxed) - before;
        ended.store(true, Ordering::Relaxed);
        assert!(created.into_iter().all(|error| error.is_ok_and(|error| error == 0)));
        assert!(meanwhile < CHANGES, "{meanwhile}");
    });
}

#[test]
fn a_refused_produce_to_very_many_partitions_delays_no_other_client() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let topic = |number: usize| produce::TopicProduceData {
        name: format!("t{number}").into(),
        partition_data: vec![produce::PartitionProduceData::default(); 10],
        ..produce::TopicProduceData::default()
    };
    let request = ProduceRequest {
        acks: 1,
        timeout_ms: 1_000,
        topic_data: (0..100_000).map(topic).collect(),
        ..ProduceRequest::default()
    };
    let request = frame(&request, 9, 1);
    let ask = |client: &mut Client| drop(client.metadata().unwrap());
    let come = || users::come(broker.address(), "bob");
    let (waited, ()) = stranger::asking_as(come, ask, || {
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    let mut alice = users::come(broker.address(), "alice");
                    for _ in 0..crate::support::scale(1, 2) {
                        alice.stream.write_all(&request).unwrap();
                        alice.read_frame().unwrap();
                    }
                });
            }
        });
    });
    assert!(waited < stranger::TOO_LONG, "{waited:?}");
}
