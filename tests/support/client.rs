//! A blocking Kafka client with one connection. All requests have a long timeout.

use crate::support::waiting::{Deadline, TIMEOUT};
use bytes::Bytes;
use ottla_messages::alter_client_quotas_request::AlterClientQuotasRequest;
use ottla_messages::alter_replica_log_dirs_request::AlterReplicaLogDirsRequest;
use ottla_messages::alter_replica_log_dirs_response::AlterReplicaLogDirsResponse;
use ottla_messages::create_topics_request::CreateTopicsRequest;
use ottla_messages::create_topics_response::CreateTopicsResponse;
use ottla_messages::delete_records_request::DeleteRecordsRequest;
use ottla_messages::delete_records_response::DeleteRecordsResponse;
use ottla_messages::delete_topics_request::DeleteTopicsRequest;
use ottla_messages::delete_topics_response::DeleteTopicsResponse;
use ottla_messages::describe_configs_request::DescribeConfigsRequest;
use ottla_messages::describe_configs_response::DescribeConfigsResponse;
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::fetch_response::{FetchResponse, PartitionData};
use ottla_messages::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use ottla_messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use ottla_messages::init_producer_id_request::InitProducerIdRequest;
use ottla_messages::init_producer_id_response::InitProducerIdResponse;
use ottla_messages::list_offsets_request::ListOffsetsRequest;
use ottla_messages::list_offsets_response::ListOffsetsResponse;
use ottla_messages::metadata_request::MetadataRequest;
use ottla_messages::metadata_response::MetadataResponse;
use ottla_messages::produce_request::ProduceRequest;
use ottla_messages::produce_response::{PartitionProduceResponse, ProduceResponse};
use ottla_messages::request_header::RequestHeader;
use ottla_messages::wire::Reader;
use ottla_messages::writer::{Records, Writer};
use ottla_messages::{
    Message, alter_client_quotas_request as quotas, alter_replica_log_dirs_request as relocate,
    create_topics_request as create, delete_records_request as delete_records, describe_configs_request as describe,
    fetch_request as fetch, incremental_alter_configs_request as alter, list_offsets_request as list,
    produce_request as produce,
};
use ottla_types::protocol::header::API_VERSIONS;
use std::io;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

/// Resource types of configs.
pub const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;

/// A connection to one broker.
pub struct Client<S = TcpStream> {
    pub stream: S,
    pub next: i32,
}

/// A Produce request with one batch for one partition.
pub fn produce_request(acks: i16, topic: &str, partition: i32, records: Bytes) -> ProduceRequest {
    let partition = produce::PartitionProduceData {
        index: partition,
        records: Some(Records::Bytes(records)),
    };
    let topic = produce::TopicProduceData {
        name: topic.into(),
        partition_data: vec![partition],
        ..produce::TopicProduceData::default()
    };
    ProduceRequest {
        acks,
        timeout_ms: 10_000,
        topic_data: vec![topic],
        ..ProduceRequest::default()
    }
}

/// A Fetch request for one partition that does not wait for new records.
pub fn fetch_request(topic: &str, partition: i32, offset: i64) -> FetchRequest {
    let partition = fetch::FetchPartition {
        partition,
        fetch_offset: offset,
        partition_max_bytes: 1 << 20,
        ..fetch::FetchPartition::default()
    };
    let topic = fetch::FetchTopic {
        topic: topic.into(),
        partitions: vec![partition],
        ..fetch::FetchTopic::default()
    };
    FetchRequest {
        max_bytes: 1 << 20,
        topics: vec![topic],
        ..FetchRequest::default()
    }
}

pub fn create_request(topics: impl IntoIterator<Item = create::CreatableTopic>) -> CreateTopicsRequest {
    CreateTopicsRequest {
        topics: Vec::from_iter(topics),
        ..CreateTopicsRequest::default()
    }
}

/// For either number, -1 stands for the broker's default.
pub fn new_topic(name: &str, num_partitions: i32, replication_factor: i16) -> create::CreatableTopic {
    create::CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor,
        ..create::CreatableTopic::default()
    }
}

/// A topic whose partitions all have these replicas.
pub fn assigned_topic(name: &str, partitions: i32, replicas: &[i32]) -> create::CreatableTopic {
    let assignment = |partition_index| create::CreatableReplicaAssignment {
        partition_index,
        broker_ids: replicas.to_vec(),
    };
    create::CreatableTopic {
        assignments: (0..partitions).map(assignment).collect(),
        ..new_topic(name, -1, -1)
    }
}

pub fn delete_request(topic: &str, partition: i32, before: i64, timeout_ms: i32) -> DeleteRecordsRequest {
    let partition = delete_records::DeleteRecordsPartition {
        partition_index: partition,
        offset: before,
        ottla_accepted_loss: None,
    };
    let topics = vec![delete_records::DeleteRecordsTopic {
        name: topic.into(),
        ottla_mirror_source: None,
        partitions: vec![partition],
    }];
    DeleteRecordsRequest { topics, timeout_ms }
}

/// Sets a quota of one entity, or without a name the default for its kind.
pub fn quota_request(kind: &str, name: Option<&str>, key: &str, value: f64) -> AlterClientQuotasRequest {
    let entity = vec![quotas::EntityData {
        entity_type: kind.into(),
        entity_name: name.map(Into::into),
    }];
    let ops = vec![quotas::OpData {
        key: key.into(),
        value,
        remove: false,
    }];
    AlterClientQuotasRequest {
        entries: vec![quotas::EntryData { entity, ops }],
        validate_only: false,
    }
}

/// Encodes a request with its header and length prefix.
pub fn frame<Q: Message>(request: &Q, version: i16, correlation_id: i32) -> Vec<u8> {
    let mut writer = Writer::default();
    let header = RequestHeader {
        request_api_key: Q::KEY,
        request_api_version: version,
        correlation_id,
        client_id: Some("test".into()),
    };
    header.encode(&mut writer, 1);
    if version >= Q::FIRST_FLEXIBLE {
        writer.no_tags();
    }
    request.encode(&mut writer, version);
    let body = writer.into_bytes().unwrap();
    let mut frame = (body.len() as u32).to_be_bytes().to_vec();
    frame.extend_from_slice(&body);
    frame
}

impl Client {
    pub fn connect(address: (&str, u16)) -> io::Result<Client> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(Client { stream, next: 1 })
    }
}

impl<S: Read + Write> Client<S> {
    pub fn call<Q: Message, A: Message>(&mut self, version: i16, request: &Q) -> io::Result<A> {
        let id = self.ask(version, request)?;
        self.answer(version, id)
    }

    /// Sends a request without waiting for the response. Returns the correlation id.
    pub fn ask<Q: Message>(&mut self, version: i16, request: &Q) -> io::Result<i32> {
        let id = self.next;
        self.next += 1;
        self.stream.write_all(&frame(request, version, id))?;
        Ok(id)
    }

    /// Reads the next response, which must have this correlation id.
    pub fn answer<A: Message>(&mut self, version: i16, id: i32) -> io::Result<A> {
        let mut reader = Reader::new(self.read_frame()?);
        let wrong = |what: &str| io::Error::new(io::ErrorKind::InvalidData, what.to_string());
        if reader.i32().ok() != Some(id) {
            return Err(wrong("the response has a wrong correlation id"));
        }
        if version >= A::FIRST_FLEXIBLE && A::KEY != API_VERSIONS {
            reader.i8().map_err(|_| wrong("no tags in the header"))?;
        }
        A::decode(&mut reader, version).map_err(|error| wrong(&error.to_string()))
    }

    pub fn read_frame(&mut self) -> io::Result<Bytes> {
        let mut size = [0; 4];
        self.stream.read_exact(&mut size)?;
        let mut body = vec![0; u32::from_be_bytes(size) as usize];
        self.stream.read_exact(&mut body)?;
        Ok(Bytes::from(body))
    }

    pub fn metadata(&mut self) -> io::Result<MetadataResponse> {
        let all = MetadataRequest {
            topics: None,
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        self.call(9, &all)
    }

    /// Waits until every partition has a leader, as clients do before they use a topic.
    pub fn await_leaders(&mut self) -> io::Result<MetadataResponse> {
        self.metadata_when(|metadata| {
            let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.all(|partition| partition.leader_id >= 0)
        })
    }

    /// Requests metadata until it is as expected.
    pub fn metadata_when(&mut self, expected: impl Fn(&MetadataResponse) -> bool) -> io::Result<MetadataResponse> {
        let is_final = |answer: &io::Result<_>| answer.as_ref().map_or(true, &expected);
        let last = Deadline::after(TIMEOUT).poll(|| self.metadata(), is_final);
        last.unwrap_or_else(|last| Err(io::Error::other(format!("never as expected: {last:?}"))))
    }

    /// Creates a topic, which must succeed, and waits for its leaders.
    #[track_caller]
    pub fn create_ready_topic(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) {
        assert_eq!(self.create_topic(name, partitions, configs).unwrap(), 0, "{name}");
        self.await_leaders().unwrap();
    }

    /// Creates a topic and returns its error code.
    pub fn create_topic(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) -> io::Result<i16> {
        let configs = configs.iter().map(|(name, value)| create::CreatableTopicConfig {
            name: (*name).into(),
            value: Some((*value).into()),
        });
        let topic = create::CreatableTopic {
            configs: configs.collect(),
            ..new_topic(name, partitions, 1)
        };
        let answer: CreateTopicsResponse = self.call(6, &create_request([topic]))?;
        Ok(answer.topics.first().map_or(-1, |topic| topic.error_code))
    }

    pub fn delete_topic(&mut self, name: &str) -> io::Result<i16> {
        let request = DeleteTopicsRequest {
            topic_names: vec![name.into()],
            timeout_ms: 10_000,
            ..DeleteTopicsRequest::default()
        };
        let answer: DeleteTopicsResponse = self.call(5, &request)?;
        Ok(answer.responses.first().map_or(-1, |topic| topic.error_code))
    }

    pub fn set_topic_config(&mut self, topic: &str, key: &str, value: &str) -> io::Result<i16> {
        self.set_config(TOPIC, topic, key, value)
    }

    pub fn set_config(&mut self, kind: i8, resource: &str, key: &str, value: &str) -> io::Result<i16> {
        let config = alter::AlterableConfig {
            name: key.into(),
            config_operation: 0,
            value: Some(value.into()),
        };
        let resource = alter::AlterConfigsResource {
            resource_type: kind,
            resource_name: resource.into(),
            configs: vec![config],
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![resource],
            validate_only: false,
        };
        let answer: IncrementalAlterConfigsResponse = self.call(1, &request)?;
        Ok(answer.responses.first().map_or(-1, |found| found.error_code))
    }

    pub fn topic_config(&mut self, topic: &str, key: &str) -> io::Result<Option<String>> {
        let resource = describe::DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: topic.into(),
            configuration_keys: Some(vec![key.into()]),
        };
        let request = DescribeConfigsRequest {
            resources: vec![resource],
            ..DescribeConfigsRequest::default()
        };
        let answer: DescribeConfigsResponse = self.call(4, &request)?;
        let mut configs = answer.results.into_iter().flat_map(|found| found.configs);
        Ok(configs.next().and_then(|config| config.value).map(String::from))
    }

    pub fn init_producer(&mut self) -> io::Result<(i64, i16)> {
        let anybody = InitProducerIdRequest {
            transactional_id: None,
            producer_epoch: -1,
            ..InitProducerIdRequest::default()
        };
        let answer: InitProducerIdResponse = self.call(4, &anybody)?;
        match answer.error_code {
            0 => Ok((answer.producer_id, answer.producer_epoch)),
            code => Err(io::Error::other(format!("InitProducerId: error {code}"))),
        }
    }

    /// Produces one batch, which must succeed.
    #[track_caller]
    pub fn append(&mut self, topic: &str, partition: i32, records: Bytes) {
        let answer = self.produce(topic, partition, records).unwrap();
        assert_eq!(answer.error_code, 0, "{topic}: {answer:?}");
    }

    pub fn produce(&mut self, topic: &str, partition: i32, records: Bytes) -> io::Result<PartitionProduceResponse> {
        self.produce_with(-1, topic, partition, records)
    }

    /// Produces one batch with the given `acks`.
    pub fn produce_with(
        &mut self,
        acks: i16,
        topic: &str,
        partition: i32,
        records: Bytes,
    ) -> io::Result<PartitionProduceResponse> {
        let answer: ProduceResponse = self.call(9, &produce_request(acks, topic, partition, records))?;
        let mut partitions = answer.responses.into_iter().flat_map(|topic| topic.partition_responses);
        partitions
            .next()
            .ok_or_else(|| io::Error::other("no answer for the partition"))
    }

    /// Sends one Fetch from `offset` on and returns its result.
    pub fn fetch(&mut self, topic: &str, partition: i32, offset: i64) -> io::Result<PartitionData> {
        self.fetch_in("", topic, partition, offset)
    }

    /// Like `fetch`, for a consumer in this rack.
    pub fn fetch_in(&mut self, rack: &str, topic: &str, partition: i32, offset: i64) -> io::Result<PartitionData> {
        self.fetch_as(&FetchRequest {
            rack_id: rack.into(),
            ..fetch_request(topic, partition, offset)
        })
    }

    /// Like `fetch`, with the isolation level `read_committed`.
    pub fn fetch_committed(&mut self, topic: &str, partition: i32, offset: i64) -> io::Result<PartitionData> {
        self.await_committed(topic, partition, offset, 0)
    }

    /// Like `fetch_committed`, but waits for new records.
    pub fn await_committed(
        &mut self,
        topic: &str,
        partition: i32,
        offset: i64,
        max_wait_ms: i32,
    ) -> io::Result<PartitionData> {
        self.fetch_as(&FetchRequest {
            isolation_level: 1,
            min_bytes: 1,
            max_wait_ms,
            ..fetch_request(topic, partition, offset)
        })
    }

    fn fetch_as(&mut self, request: &FetchRequest) -> io::Result<PartitionData> {
        let answer: FetchResponse = self.call(11, request)?;
        let mut partitions = answer.responses.into_iter().flat_map(|topic| topic.partitions);
        partitions
            .next()
            .ok_or_else(|| io::Error::other("no answer for the partition"))
    }

    /// Finds the offset for a timestamp. The special timestamps -1 and -2 mean the log end and the log start.
    pub fn offset_for(&mut self, topic: &str, partition: i32, timestamp: i64) -> io::Result<(i16, i64)> {
        self.list_offsets(topic, partition, timestamp, 0)
    }

    /// The last stable offset: the end for consumers with `read_committed`.
    pub fn stable_offset(&mut self, topic: &str, partition: i32) -> io::Result<i64> {
        match self.list_offsets(topic, partition, -1, 1)? {
            (0, offset) => Ok(offset),
            (code, _) => Err(io::Error::other(format!(
                "ListOffsets {topic}-{partition}: error {code}"
            ))),
        }
    }

    fn list_offsets(
        &mut self,
        topic: &str,
        partition: i32,
        timestamp: i64,
        isolation_level: i8,
    ) -> io::Result<(i16, i64)> {
        let partition = list::ListOffsetsPartition {
            partition_index: partition,
            timestamp,
            ..list::ListOffsetsPartition::default()
        };
        let topic = list::ListOffsetsTopic {
            name: topic.into(),
            partitions: vec![partition],
        };
        let request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level,
            topics: vec![topic],
            ..ListOffsetsRequest::default()
        };
        let answer: ListOffsetsResponse = self.call(if timestamp < -3 { 11 } else { 7 }, &request)?;
        let mut partitions = answer.topics.into_iter().flat_map(|topic| topic.partitions);
        let found = partitions.next();
        let found = found.ok_or_else(|| io::Error::other("no answer for the partition"))?;
        Ok((found.error_code, found.offset))
    }

    /// Requests a move to another log dir. The move itself happens in the background.
    pub fn move_replica(&mut self, topic: &str, partition: i32, path: &Path) -> io::Result<i16> {
        let topic = relocate::AlterReplicaLogDirTopic {
            name: topic.into(),
            partitions: vec![partition],
        };
        let dir = relocate::AlterReplicaLogDir {
            path: path.to_string_lossy().as_ref().into(),
            topics: vec![topic],
        };
        let answer: AlterReplicaLogDirsResponse = self.call(2, &AlterReplicaLogDirsRequest { dirs: vec![dir] })?;
        let mut partitions = answer.results.iter().flat_map(|topic| &topic.partitions);
        Ok(partitions.next().map_or(-1, |found| found.error_code))
    }

    /// Deletes records below `before`. Returns the new log start offset or the error code.
    pub fn delete_records(&mut self, topic: &str, partition: i32, before: i64) -> io::Result<Result<i64, i16>> {
        let request = delete_request(topic, partition, before, 10_000);
        let answer: DeleteRecordsResponse = self.call(2, &request)?;
        let mut partitions = answer.topics.into_iter().flat_map(|topic| topic.partitions);
        let found = partitions.next();
        let found = found.ok_or_else(|| io::Error::other("no answer for the partition"))?;
        Ok(match found.error_code {
            0 => Ok(found.low_watermark),
            code => Err(code),
        })
    }
}
