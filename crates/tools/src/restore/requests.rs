//! The requests of a restore. Each can be repeated, so they follow a leader that moves.

use crate::delete_records::leader_of;
use crate::exit::ToolExit;
use bytes::Bytes;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::{TopicPartition, list_offsets};
use ottla_client::client::{BACKOFF, Client, To};
use ottla_messages::Message;
use ottla_messages::describe_producers_request::{DescribeProducersRequest, TopicRequest};
use ottla_messages::describe_producers_response::{DescribeProducersResponse, ProducerState};
use ottla_messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::list_offsets_response::ListOffsetsResponse;
use ottla_messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ottla_messages::produce_response::ProduceResponse;
use ottla_messages::writer::Records;
use ottla_records::header::BatchHeader;
use ottla_system::Instant;
use ottla_types::{ErrorCode, Offset};
use tokio::time::sleep;

/// The last version of Produce and Fetch with topic names.
const NAMED: i16 = 12;
/// How long a leader may wait for its followers or its store.
const WAIT_MS: i32 = 15_000;
const RETRIED: [ErrorCode; 9] = [
    ErrorCode::KafkaStorageError,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NetworkException,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::NotEnoughReplicasAfterAppend,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::RequestTimedOut,
    ErrorCode::UnknownTopicOrPartition,
];

/// Sends a restore without records to each broker. Only those that can restore accept it.
pub async fn check_support(client: &mut Client, topic: &str) -> Result<(), ToolExit> {
    let request = produce_request(&TopicPartition::new(topic, 0), Bytes::new());
    for (broker, _) in client.brokers("listNodes").await? {
        let answer = client.ask_up_to(NAMED, "produce", To::Node(broker), &request).await?;
        let Err(failure) = produced(answer).unwrap_or(Err(ClientError::lost())) else {
            continue;
        };
        return Err(ToolExit::failed(match failure.code {
            ErrorCode::ClusterAuthorizationFailed => {
                "A restore needs the permission ClusterAction on the cluster.".into()
            }
            ErrorCode::TopicAuthorizationFailed => {
                format!("A restore needs the permission Write on the topic {topic}.")
            }
            ErrorCode::InvalidTopicException => format!("The topic {topic} is internal, and cannot be restored."),
            _ => format!(
                "Broker {broker} cannot restore topics. All brokers must run Ottla, because Apache Kafka does not let \
                 a client choose offsets."
            ),
        }));
    }
    Ok(())
}

pub async fn append(client: &mut Client, partition: &TopicPartition, records: Bytes) -> Result<(), ClientError> {
    ask(client, partition, &produce_request(partition, records), produced).await
}

fn produce_request(partition: &TopicPartition, records: Bytes) -> ProduceRequest {
    ProduceRequest {
        ottla_is_restore: true,
        transactional_id: None,
        acks: -1,
        timeout_ms: WAIT_MS,
        topic_data: vec![TopicProduceData {
            name: partition.topic.as_str().into(),
            partition_data: vec![PartitionProduceData {
                index: partition.index,
                records: Some(Records::Bytes(records)),
            }],
            ..TopicProduceData::default()
        }],
    }
}

fn produced(mut answer: ProduceResponse) -> Option<Result<(), ClientError>> {
    let answer = answer.responses.pop()?.partition_responses.pop()?;
    Some(ClientError::check(answer.error_code, answer.error_message.as_deref()))
}

pub async fn offset(client: &mut Client, partition: &TopicPartition, timestamp: i64) -> Result<Offset, ClientError> {
    let read = |mut answer: ListOffsetsResponse| {
        let answer = answer.topics.pop()?.partitions.pop()?;
        Some(ClientError::check(answer.error_code, None).map(|()| answer.offset))
    };
    ask(client, partition, &list_offsets(vec![(partition, timestamp)]), read).await
}

pub async fn header_at(
    client: &mut Client,
    partition: &TopicPartition,
    offset: Offset,
) -> Result<BatchHeader, ClientError> {
    let request = FetchRequest {
        max_wait_ms: WAIT_MS,
        min_bytes: 1,
        topics: vec![FetchTopic {
            topic: partition.topic.as_str().into(),
            partitions: vec![FetchPartition {
                partition: partition.index,
                fetch_offset: offset,
                partition_max_bytes: 1,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    let read = |mut answer: FetchResponse| {
        let answer = answer.responses.pop()?.partitions.pop()?;
        let header = match answer.records {
            Some(Records::Bytes(records)) => BatchHeader::parse(&records),
            _ => None,
        };
        ClientError::check(answer.error_code, None).map(|()| header).transpose()
    };
    ask(client, partition, &request, read).await
}

pub async fn producers(client: &mut Client, partition: &TopicPartition) -> Result<Vec<ProducerState>, ClientError> {
    let topics = vec![TopicRequest {
        name: partition.topic.as_str().into(),
        partition_indexes: vec![partition.index],
    }];
    let read = |mut answer: DescribeProducersResponse| {
        let answer = answer.topics.pop()?.partitions.pop()?;
        Some(ClientError::check(answer.error_code, None).map(|()| answer.active_producers))
    };
    ask(client, partition, &DescribeProducersRequest { topics }, read).await
}

/// Asks the leader until `read` finds a result or a lasting error in its response.
async fn ask<Q: Message, A: Message, T>(
    client: &mut Client,
    partition: &TopicPartition,
    request: &Q,
    read: fn(A) -> Option<Result<T, ClientError>>,
) -> Result<T, ClientError> {
    let until = Instant::now() + client.timeout();
    loop {
        let attempt = async {
            let leader = leader_of(partition, &client.leaders(&[partition.topic.as_str()].into()).await)?;
            let answer = client
                .ask_leader(NAMED.min(Q::LAST_VERSION), "restore", leader, request)
                .await?;
            read(answer).unwrap_or_else(|| Err(ClientError::timeout("restore")))
        };
        match attempt.await {
            Err(failure) if RETRIED.contains(&failure.code) && Instant::now() < until => sleep(BACKOFF).await,
            result => {
                return result.map_err(|failure| ClientError::new(failure.code, format!("{partition}: {failure}")));
            }
        }
    }
}
