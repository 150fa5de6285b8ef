//! The lag of the share groups that this broker coordinates, as `kafka-share-groups` shows it.

use crate::api;
use crate::monitoring::exposition::{Exposition, Kind::Gauge};
use crate::services::Services;
use crate::session::peer::Peer;
use ottla_client::client::requests;
use ottla_messages::Request;
use ottla_messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup as DescribedGroup;
use ottla_messages::list_groups_request::ListGroupsRequest;
use ottla_types::topics::SHARE_GROUP_STATE;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::time::timeout;

/// The states and the ends of the logs may be on other brokers, which must not hold up the other metrics.
const TIMEOUT: Duration = Duration::from_secs(2);

pub async fn describe(services: &Services) -> Vec<DescribedGroup> {
    let mut described = Vec::new();
    let describing = async {
        services
            .metadata
            .image()
            .topic(SHARE_GROUP_STATE)
            .filter(|_| services.metadata.config().roles.broker)?;
        let list = ListGroupsRequest {
            types_filter: vec!["share".into()],
            ..Default::default()
        };
        for group in ask(services, list).await?.groups {
            let request = requests::share_group_offsets([group.group_id]);
            described.extend(ask(services, request).await?.groups);
        }
        Some(())
    };
    let _ = timeout(TIMEOUT, describing).await;
    described
}

/// Lets this broker answer a request, without authorization.
pub async fn ask<Q: Request>(services: &Services, request: Q) -> Option<Q::Answer> {
    let listener = services.metadata.config().inter_broker_listener.as_str().into();
    let peer = Peer::new((Ipv4Addr::LOCALHOST, 0).into(), listener, false);
    api::answer_own(services, peer, None, &request, i16::MAX)
        .await?
        .read()
        .ok()
}

pub fn write(groups: &[DescribedGroup], exposition: &mut Exposition) {
    let mut family = exposition.family(
        "kafka_sharegroup_lag",
        Gauge,
        "How many records a share group is not done with.",
    );
    for group in groups {
        for topic in &group.topics {
            for partition in topic.partitions.iter().filter(|partition| partition.lag >= 0) {
                family.is(
                    &[
                        ("sharegroup", &group.group_id),
                        ("topic", &topic.topic_name),
                        ("partition", &partition.partition_index),
                    ],
                    partition.lag,
                );
            }
        }
    }
}
