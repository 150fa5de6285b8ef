//! Reports consumers that fetch from an offset that the log does not have.
//!
//! An offset below the log start means that records were deleted before the consumer read them. The warning names the
//! consumer's group. A Fetch request does not contain it, so it is looked up on the brokers that coordinate groups.

use crate::broker_pool::User;
use crate::replication::fetch::OutOfRange;
use crate::services::Services;
use crate::session::clients::{ClientName, event};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_messages::describe_cluster_request::{DescribeClusterRequest, DiagnosticsScope};
use ottla_messages::describe_cluster_response::{ClientEvent, DeletedRange};
use ottla_system::{Instant, Tasks};
use ottla_types::ErrorCode;
use ottla_types::protocol::client_event::ClientEventKind;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

/// The response waits for the lookup. That happens only for the few failures that are logged.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(250);

pub async fn report(cx: &Context, services: &Services, partitions: Vec<OutOfRange>) {
    let mut groups = None;
    for partition in partitions {
        let mut failure = describe(&partition);
        if !cx.record_failure(&failure) {
            continue;
        }
        if failure.deleted.is_some() {
            if groups.is_none() {
                groups = Some(groups_of(cx, services).await);
            }
            failure.group = groups.clone().unwrap_or_default();
        }
        cx.log_failure(&failure, Some(&failure.topic));
    }
}

fn describe(failed: &OutOfRange) -> ClientEvent {
    let (topic, partition, offset) = (&failed.topic, failed.partition, failed.offset);
    let (start, end) = (failed.log.start, failed.log.end);
    let failure = if (0..start).contains(&offset) {
        let last = start - 1;
        let reason = format!("offsets {offset} to {last} of {topic}-{partition} were deleted before they were read");
        let deleted = DeletedRange {
            partition,
            fetch_offset: offset,
            log_start_offset: start,
        };
        ClientEvent {
            deleted: Some(deleted),
            ..event(ClientEventKind::RecordsDeleted, &reason)
        }
    } else {
        let reason =
            format!("offset {offset} is not in {topic}-{partition}, which starts at {start} and ends at {end}");
        event(ClientEventKind::RequestFailed, &reason)
    };
    ClientEvent {
        error_code: ErrorCode::OffsetOutOfRange.code(),
        topic: topic.clone(),
        ..failure
    }
}

/// Returns the groups of this client, separated by commas. Consumers on one host may share a client id.
async fn groups_of(cx: &Context, services: &Services) -> CompactString {
    let name = ClientName::of(&cx.peer, cx.client_id.as_deref());
    let request = DescribeClusterRequest {
        ottla_diagnostics: Some(Box::new(DiagnosticsScope {
            include_clients: true,
            client_id: Some(name.client_id().into()),
        })),
        ..DescribeClusterRequest::default()
    };
    let mut asking = Tasks::new();
    for broker in services.metadata.image().brokers() {
        if !broker.fenced && broker.id != services.metadata.node_id {
            let (pool, id, request) = (services.brokers.clone(), broker.id, request.clone());
            let ask = async move { pool.ask(User::Metrics, id, |_| 0, &request).await };
            asking.spawn(timeout(LOOKUP_TIMEOUT, ask));
        }
    }
    let (mut clients, _) = services
        .request_log
        .clients
        .describe(Some(name.client_id()), Instant::now());
    while let Some(result) = asking.join_next().await {
        if let Ok(Ok(Ok(response))) = result {
            clients.extend(response.ottla_diagnostics.into_iter().flat_map(|found| found.clients));
        }
    }
    let matching = clients.into_iter().filter(|client| name.matches(client));
    let groups = BTreeSet::from_iter(matching.flat_map(|client| client.groups));
    Vec::from_iter(groups).join(",").into()
}
