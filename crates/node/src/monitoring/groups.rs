//! Metrics of the groups that this broker coordinates, with the names that Strimzi's Kafka Exporter uses.

use crate::api::{list_groups, offset_fetch};
use crate::monitoring::Watched;
use crate::monitoring::exposition::Exposition;
use crate::monitoring::exposition::Kind::Gauge;
use crate::session::context::Context;
use crate::session::peer::Peer;
use compact_str::CompactString;
use ottla_base::protocol::header::Prefix;
use ottla_base::types::{Offset, PartitionId};
use ottla_schema::Message;
use ottla_schema::list_groups_request::ListGroupsRequest;
use ottla_schema::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Last version of OffsetFetch that uses topic names instead of ids.
const WITH_NAMES: i16 = 9;

/// The committed offset of a group in a partition.
pub struct Progress {
    group: CompactString,
    topic: CompactString,
    partition: PartitionId,
    offset: Offset,
    /// `None` if this broker has no replica of the partition.
    lag: Option<Offset>,
}

/// Collects the committed offsets of all groups on this broker, through the handlers of ListGroups and OffsetFetch.
pub async fn collect(watched: &Watched) -> Vec<Progress> {
    if !watched.handles.config().roles.broker {
        return Vec::new();
    }
    let context = |key, version| Context {
        access: None,
        size: 0,
        handles: watched.handles.clone(),
        peer: Arc::new(Peer::new((Ipv4Addr::LOCALHOST, 0).into(), "".into(), false)),
        prefix: Prefix {
            key,
            version,
            correlation_id: 0,
        },
        client_id: None,
    };
    let listing = context(ListGroupsRequest::KEY, ListGroupsRequest::LAST_VERSION);
    let groups = list_groups::handle(&listing, ListGroupsRequest::default()).await.groups;
    let asked = groups.into_iter().map(|group| OffsetFetchRequestGroup {
        group_id: group.group_id,
        topics: None,
        ..OffsetFetchRequestGroup::default()
    });
    let request = OffsetFetchRequest {
        groups: asked.collect(),
        ..OffsetFetchRequest::default()
    };
    let offsets = offset_fetch::handle(&context(OffsetFetchRequest::KEY, WITH_NAMES), request).await;
    let mut progress = Vec::new();
    for group in offsets.groups {
        for topic in group.topics {
            for partition in topic.partitions {
                progress.push(Progress {
                    lag: lag(
                        watched,
                        &topic.name,
                        partition.partition_index,
                        partition.committed_offset,
                    ),
                    group: group.group_id.clone(),
                    topic: topic.name.clone(),
                    partition: partition.partition_index,
                    offset: partition.committed_offset,
                });
            }
        }
    }
    progress
}

fn lag(watched: &Watched, topic: &str, partition: PartitionId, offset: Offset) -> Option<Offset> {
    let id = watched.handles.image().topic_id(topic)?;
    let end = watched.handles.replicas.get(id, partition)?.log().high_watermark();
    Some((end - offset).max(0))
}

pub fn write(groups: &[Progress], exposition: &mut Exposition) {
    let mut offsets = exposition.family("kafka_consumergroup_current_offset", Gauge, "How far a group has come.");
    for known in groups {
        offsets.is(&known.labels(), known.offset);
    }
    let mut lags = exposition.family(
        "kafka_consumergroup_lag",
        Gauge,
        "How many records a group has still to read.",
    );
    for known in groups {
        if let Some(lag) = known.lag {
            lags.is(&known.labels(), lag);
        }
    }
}

impl Progress {
    fn labels(&self) -> [(&'static str, &dyn std::fmt::Display); 3] {
        [
            ("consumergroup", &self.group),
            ("topic", &self.topic),
            ("partition", &self.partition),
        ]
    }
}
