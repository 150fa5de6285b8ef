//! A transactional producer that sends one request at a time.

use crate::support::client::{Client, produce_request};
use crate::support::log::{batch, numbered};
use crate::support::waiting::wait_for;
use ottla_messages::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use ottla_messages::add_partitions_to_txn_response::AddPartitionsToTxnResponse;
use ottla_messages::end_txn_request::EndTxnRequest;
use ottla_messages::end_txn_response::EndTxnResponse;
use ottla_messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_messages::init_producer_id_request::InitProducerIdRequest;
use ottla_messages::init_producer_id_response::InitProducerIdResponse;
use ottla_messages::produce_response::ProduceResponse;
use ottla_messages::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_messages::txn_offset_commit_response::TxnOffsetCommitResponse;
use ottla_records::build::BatchSpec;
use std::collections::HashMap;
use std::fmt::Debug;
use std::io;

/// Errors after which a request is retried: the leader or coordinator is not ready, missing or on another broker, or
/// the previous transaction is still ending.
const AGAIN: [i16; 6] = [6, 14, 15, 16, 19, 51];
const TRANSACTION: i8 = 1;

/// A transactional producer and its state.
pub struct Producer {
    pub name: String,
    pub identity: (i64, i16),
    /// Next sequence number of each topic and partition.
    sequences: HashMap<(String, i32), i32>,
}

/// Repeats a request until it succeeds or fails with a permanent error.
#[track_caller]
pub fn until_ready<T: Debug>(ask: impl FnMut() -> (i16, T)) -> (i16, T) {
    wait_for(ask, |(code, _)| !AGAIN.contains(code))
}

/// Finds the coordinator of a transactional id.
pub fn coordinator(client: &mut Client, name: &str) -> i32 {
    let request = FindCoordinatorRequest {
        key_type: TRANSACTION,
        coordinator_keys: vec![name.into()],
        ..Default::default()
    };
    let (code, node) = until_ready(|| {
        let answer: FindCoordinatorResponse = client.call(6, &request).unwrap();
        (answer.coordinators[0].error_code, answer.coordinators[0].node_id)
    });
    assert_eq!(code, 0);
    node
}

impl Producer {
    /// Requests a producer id. `client` must be connected to the coordinator.
    pub fn begin(client: &mut Client, name: &str) -> Producer {
        Producer::with_timeout(client, name, 60_000)
    }

    pub fn with_timeout(client: &mut Client, name: &str, transaction_timeout_ms: i32) -> Producer {
        coordinator(client, name);
        let request = InitProducerIdRequest {
            transactional_id: Some(name.into()),
            transaction_timeout_ms,
            producer_epoch: -1,
            ..Default::default()
        };
        let (code, identity) = until_ready(|| {
            let answer: InitProducerIdResponse = client.call(4, &request).unwrap();
            (answer.error_code, (answer.producer_id, answer.producer_epoch))
        });
        assert_eq!(code, 0);
        Producer::of(name, identity)
    }

    pub fn of(name: &str, identity: (i64, i16)) -> Producer {
        Producer {
            name: name.into(),
            identity,
            sequences: HashMap::new(),
        }
    }

    /// Adds a partition to the transaction explicitly (AddPartitionsToTxn), as producers did before KIP-890.
    pub fn add(&self, client: &mut Client, topic: &str, partition: i32) -> i16 {
        let topic = AddPartitionsToTxnTopic {
            name: topic.into(),
            partitions: vec![partition],
        };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.name.as_str().into(),
            v3_and_below_producer_id: self.identity.0,
            v3_and_below_producer_epoch: self.identity.1,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        let ask = || {
            let answer: AddPartitionsToTxnResponse = client.call(3, &request).unwrap();
            let topic = &answer.results_by_topic_v3_and_below[0];
            (topic.results_by_partition[0].partition_error_code, ())
        };
        until_ready(ask).0
    }

    /// Sends one record and returns its error code and offset.
    pub fn send(&mut self, client: &mut Client, version: i16, topic: &str, partition: i32) -> (i16, i64) {
        self.try_send(client, version, (topic, partition), "r").unwrap()
    }

    /// Like `send`, with this key. Returns an error if the broker is gone.
    pub fn try_send(
        &mut self,
        client: &mut Client,
        version: i16,
        (topic, partition): (&str, i32),
        key: &str,
    ) -> io::Result<(i16, i64)> {
        let sequence = self.sequences.entry((topic.into(), partition)).or_default();
        let spec = BatchSpec {
            transactional: true,
            ..numbered(self.identity, *sequence)
        };
        let mut request = produce_request(-1, topic, partition, batch(key, 1, 10, spec));
        request.transactional_id = Some(self.name.as_str().into());
        let answer: ProduceResponse = client.call(version, &request)?;
        let answer = &answer.responses[0].partition_responses[0];
        *sequence += i32::from(answer.error_code == 0);
        Ok((answer.error_code, answer.base_offset))
    }

    /// Commits an offset for partition 0 of a topic. This also adds the group to the transaction.
    pub fn commit_offset(&self, client: &mut Client, group: &str, topic: &str, offset: i64) -> i16 {
        let partition = TxnOffsetCommitRequestPartition {
            committed_offset: offset,
            ..Default::default()
        };
        let topic = TxnOffsetCommitRequestTopic {
            name: topic.into(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: self.name.as_str().into(),
            group_id: group.into(),
            producer_id: self.identity.0,
            producer_epoch: self.identity.1,
            generation_id_or_member_epoch: -1,
            topics: vec![topic],
            ..Default::default()
        };
        let ask = || {
            let answer: TxnOffsetCommitResponse = client.call(5, &request).unwrap();
            (answer.topics[0].partitions[0].error_code, ())
        };
        until_ready(ask).0
    }

    /// Ends the transaction. Since EndTxn v5 the response has a new epoch for the next one (KIP-890).
    pub fn end(&mut self, client: &mut Client, version: i16, committed: bool) -> i16 {
        let request = EndTxnRequest {
            transactional_id: self.name.as_str().into(),
            producer_id: self.identity.0,
            producer_epoch: self.identity.1,
            committed,
        };
        let (code, identity) = until_ready(|| {
            let answer: EndTxnResponse = client.call(version, &request).unwrap();
            (answer.error_code, (answer.producer_id, answer.producer_epoch))
        });
        if version >= 5 && code == 0 {
            self.identity = identity;
            self.sequences.clear();
        }
        code
    }
}
