//! Metadata for the tests of coordinators.

use crate::metadata::{Image, MetadataRecord, Replay};
use ottla_messages::config_record::ConfigRecord;
use ottla_messages::partition_record::PartitionRecord;
use ottla_messages::register_broker_record::RegisterBrokerRecord;
use ottla_messages::remove_topic_record::RemoveTopicRecord;
use ottla_messages::topic_record::TopicRecord;
use ottla_types::Uuid;

/// Builds images of the cluster's metadata.
#[derive(Default)]
pub struct Cluster {
    replay: Replay,
    offset: i64,
    topics: u8,
}

impl Cluster {
    pub fn write(&mut self, record: impl Into<MetadataRecord>) {
        self.offset += 1;
        self.replay.apply(self.offset, 1, &record.into()).unwrap();
    }

    pub fn broker(&mut self, id: i32, rack: Option<&str>) {
        self.write(RegisterBrokerRecord {
            broker_id: id,
            rack: rack.map(Into::into),
            ..Default::default()
        });
    }

    pub fn topic(&mut self, name: &str, partitions: usize) -> Uuid {
        self.topics += 1;
        let id = Uuid([self.topics; 16]);
        self.topic_with_id(name, id, &vec![&[1][..]; partitions]);
        id
    }

    pub fn topic_with_id(&mut self, name: &str, id: Uuid, replicas: &[&[i32]]) {
        self.write(TopicRecord {
            name: name.into(),
            topic_id: id,
        });
        for (index, replicas) in replicas.iter().enumerate() {
            self.partition(id, index as i32, replicas);
        }
    }

    pub fn partition(&mut self, topic_id: Uuid, partition_id: i32, replicas: &[i32]) {
        self.write(PartitionRecord {
            partition_id,
            topic_id,
            replicas: replicas.to_vec(),
            isr: replicas.to_vec(),
            leader: replicas.first().copied().unwrap_or(-1),
            ..Default::default()
        });
    }

    pub fn delete(&mut self, topic_id: Uuid) {
        self.write(RemoveTopicRecord { topic_id });
    }

    pub fn group_config(&mut self, group: &str, name: &str, value: &str) {
        self.write(ConfigRecord {
            resource_type: 32,
            resource_name: group.into(),
            name: name.into(),
            value: Some(value.into()),
        });
    }

    pub fn offset(&self) -> i64 {
        self.replay.image().offset
    }

    pub fn image(&self) -> Image {
        self.replay.image().clone()
    }
}
