//! A fetch session reads only the partitions that have changed, and misses no change.

use crate::support::client::{Client, TOPIC, fetch_request};
use crate::support::cluster::{Cluster, led_by};
use crate::support::log::plain_batch;
use crate::support::waiting::wait_until;
use crate::support::{Start, TestFolder, users};
use ottla_messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use ottla_messages::delete_acls_response::DeleteAclsResponse;
use ottla_messages::fetch_request::{FetchRequest, ForgottenTopic};
use ottla_messages::fetch_response::{FetchResponse, PartitionData};
use ottla_types::ErrorCode;

/// A consumer of the topic `t`.
struct Consumer {
    client: Client,
    next: FetchRequest,
}

impl Consumer {
    /// Fetches until all partitions are idle.
    fn idle(client: Client, partitions: i32, offset: i64) -> Consumer {
        let next = FetchRequest {
            session_epoch: 0,
            ..FetchRequest::default()
        };
        let mut consumer = Consumer { client, next };
        (0..partitions).for_each(|partition| consumer.seek(partition, offset));
        assert_eq!(consumer.fetch().len(), partitions as usize);
        assert!(consumer.fetch().is_empty());
        consumer
    }

    fn seek(&mut self, partition: i32, offset: i64) {
        self.next.topics.extend(fetch_request("t", partition, offset).topics);
    }

    fn fetch(&mut self) -> Vec<PartitionData> {
        let answer: FetchResponse = self.client.call(12, &self.next).unwrap();
        assert_eq!(answer.error_code, 0);
        self.next.session_id = answer.session_id;
        self.next.session_epoch = if answer.session_id == 0 {
            0
        } else {
            self.next.session_epoch + 1
        };
        (self.next.topics, self.next.forgotten_topics_data) = Default::default();
        answer
            .responses
            .into_iter()
            .flat_map(|topic| topic.partitions)
            .collect()
    }

    /// The partitions for which the next response has records.
    fn with_records(&mut self) -> Vec<i32> {
        let has_records = |answer: &PartitionData| !answer.records.as_ref().unwrap().is_empty();
        let answers = self.fetch().into_iter().filter(has_records);
        answers.map(|answer| answer.partition_index).collect()
    }

    #[track_caller]
    fn until(&mut self, expected: impl Fn(&PartitionData) -> bool) {
        (self.next.min_bytes, self.next.max_wait_ms) = (1, 20);
        wait_until(|| self.fetch().iter().any(&expected));
        if self.next.session_id != 0 {
            self.fetch();
        }
    }
}

fn create(mut client: Client, partitions: i32) -> Client {
    let error = client.create_topic("t", partitions, &[("retention.ms", "-1")]);
    assert_eq!(error.unwrap(), 0);
    client.await_leaders().unwrap();
    client
}

fn produce(client: &mut Client, partition: i32) {
    client.append("t", partition, plain_batch("one", 1, 10));
}

#[test]
fn a_fetch_session_reads_and_reports_only_partitions_that_have_changed() {
    let watched = crate::monitoring::start();
    let connect = || watched.broker.client();
    let mut producer = create(connect(), 20);
    (0..20).for_each(|partition| produce(&mut producer, partition));
    let mut consumer = Consumer::idle(connect(), 20, 1);
    let reads = || watched.metrics()["kafka_server_brokertopicmetrics_totalfetchrequests_total{topic=\"t\"}"];
    let before = reads();
    for end in 2..12 {
        produce(&mut producer, 7);
        let told = consumer.fetch().into_iter();
        assert!(
            told.map(|told| (told.partition_index, told.high_watermark))
                .eq([(7, end)])
        );
        consumer.seek(7, end);
    }
    // A late change of the metadata may wake each partition once.
    assert!(reads() - before <= 10.0 + 20.0);
}

#[test]
fn a_repeated_fetch_without_a_session_skips_idle_partitions_but_answers_like_a_first_one() {
    let watched = crate::monitoring::start();
    let connect = || watched.broker.client();
    let (mut producer, mut consumer) = (create(connect(), 20), connect());
    (0..20).for_each(|partition| produce(&mut producer, partition));
    let reads = || watched.metrics()["kafka_server_brokertopicmetrics_totalfetchrequests_total{topic=\"t\"}"];
    let (mut offsets, mut all_reads) = ([1; 21], 0.0);
    for round in 0..30 {
        produce(&mut producer, round * 7 % 20);
        if round % 10 == 5 {
            producer.delete_records("t", round % 20, 1).unwrap().unwrap();
        }
        // The list rotates, and lacks another partition each time. Partition 20 does not exist.
        let named = (round..round + 20).map(|index| index % 21);
        let request = FetchRequest {
            topics: named
                .flat_map(|index| fetch_request("t", index, offsets[index as usize]).topics)
                .collect(),
            max_bytes: 1,
            isolation_level: (round / 15) as i8,
            ..FetchRequest::default()
        };
        let expected: FetchResponse = connect().call(12, &request).unwrap();
        let before = reads();
        let answer: FetchResponse = consumer.call(12, &request).unwrap();
        all_reads += reads() - before;
        assert_eq!(answer, expected, "round {round}");
        for told in &answer.responses[0].partitions {
            offsets[told.partition_index as usize] += i64::from(!told.records.as_ref().unwrap().is_empty());
        }
    }
    assert!(all_reads < 30.0 * 20.0 / 2.0, "{all_reads}");
}

#[test]
fn records_that_do_not_fit_into_a_response_come_with_a_later_one() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let connect = || broker.client();
    let mut producer = create(connect(), 5);
    let mut consumer = Consumer::idle(connect(), 5, 0);
    consumer.next.max_bytes = 1;
    consumer.next.forgotten_topics_data.push(ForgottenTopic {
        topic: "t".into(),
        partitions: vec![1],
        ..ForgottenTopic::default()
    });
    assert!(consumer.fetch().is_empty());
    (0..5).for_each(|partition| produce(&mut producer, partition));
    for partition in [0, 2, 3, 4] {
        assert_eq!(consumer.with_records(), [partition]);
        consumer.seek(partition, 1);
    }
    assert!(consumer.fetch().is_empty());
}

#[test]
fn idle_sessions_at_leader_and_follower_learn_of_deleted_records_retention_and_a_deleted_topic() {
    let cluster = Cluster::start(&[
        ("log.retention.ms", "-1"),
        ("log.initial.task.delay.ms", "0"),
        ("log.retention.check.interval.ms", "100"),
    ]);
    cluster.create_topic("t", &[1, 2]);
    let mut consumers = [1, 2].map(|broker| {
        let mut client = cluster.client(broker);
        client.metadata_when(led_by(1)).unwrap();
        Consumer::idle(client, 1, 0)
    });
    let mut client = cluster.client(1);
    (0..2).for_each(|_| produce(&mut client, 0));
    for consumer in &mut consumers {
        consumer.until(|told| told.high_watermark == 2);
        consumer.seek(0, 2);
        assert!(consumer.fetch().is_empty());
    }
    let mut expect = |expected: fn(&PartitionData) -> bool| consumers.iter_mut().for_each(|one| one.until(expected));
    assert_eq!(client.delete_records("t", 0, 1).unwrap(), Ok(1));
    expect(|told| told.log_start_offset == 1);
    assert_eq!(client.set_topic_config("t", "retention.ms", "1").unwrap(), 0);
    expect(|told| told.log_start_offset == 2);
    assert_eq!(client.delete_topic("t").unwrap(), 0);
    expect(|told| told.error_code == ErrorCode::UnknownTopicOrPartition.code());
}

#[test]
fn an_idle_partition_is_denied_after_its_acl_is_removed_and_served_after_it_is_back() {
    const READ: i8 = 3;
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut admin = create(users::come(broker.address(), "admin"), 1);
    produce(&mut admin, 0);
    admin.allow("alice", READ, (TOPIC, "t"));
    let mut consumer = Consumer::idle(users::come(broker.address(), "alice"), 1, 1);
    let filters = vec![DeleteAclsFilter {
        resource_type_filter: TOPIC,
        resource_name_filter: None,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
        ..DeleteAclsFilter::default()
    }];
    let _: DeleteAclsResponse = admin.call(3, &DeleteAclsRequest { filters }).unwrap();
    consumer.until(|told| told.error_code == ErrorCode::TopicAuthorizationFailed.code());
    produce(&mut admin, 0);
    // The denial has ended the session, so each request must name the partition again.
    consumer.seek(0, 1);
    assert!(consumer.with_records().is_empty());
    admin.allow("alice", READ, (TOPIC, "t"));
    consumer.seek(0, 1);
    assert_eq!(consumer.with_records(), [0]);
}
