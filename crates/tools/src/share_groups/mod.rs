//! `kafka-share-groups`: lists, describes, resets and deletes share groups (KIP-932).
//!
//! In Kafka's style, most errors are printed to standard output, and the exit code stays 0.

mod arguments;
mod changes;
mod describe;

use crate::exit::ToolExit;
use crate::group_tool::{GroupTool, command_failed};
use crate::options::Options;
pub use crate::share_groups::arguments::USAGE;
use ottla_client::client::coordinators::CoordinatorKey;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::responses::ByPartition;
use ottla_client::client::{Client, requests};
use ottla_messages::Message;
use ottla_messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequest;
use ottla_messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponsePartition,
};
use ottla_messages::share_group_describe_request::ShareGroupDescribeRequest;
use ottla_messages::share_group_describe_response::DescribedGroup;
use ottla_types::ErrorCode;
use std::collections::BTreeMap;

const TOOL: GroupTool = GroupTool {
    group_type: "Share",
    states: &["Stable", "Dead", "Empty"],
    failed,
};
/// The name of Kafka's admin call, for error messages.
const DESCRIBE_CALL: &str = "describeShareGroups";

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse(&USAGE, &arguments)?;
    arguments::check(&options)?;
    let mut client = TOOL.connect(&options).await?;
    if options.has("list") {
        TOOL.list(&mut client, &options).await
    } else if options.has("describe") {
        describe::run(&mut client, &options).await
    } else if options.has("delete") {
        changes::delete_groups(&mut client, &options).await
    } else if options.has("reset-offsets") {
        changes::reset_offsets(&mut client, &options).await
    } else {
        changes::delete_offsets(&mut client, &options).await
    }
}

fn failed(reason: String) -> ToolExit {
    ToolExit::failed_with_success(command_failed("share", reason))
}

async fn described(client: &mut Client, id: &str) -> Result<DescribedGroup, ClientError> {
    let request = ShareGroupDescribeRequest {
        group_ids: vec![id.into()],
        ..Default::default()
    };
    let of = CoordinatorKey::Group(id);
    let answer = client.ask_coordinator(DESCRIBE_CALL, of, &request).await?;
    let group = answer.groups.into_iter().next().unwrap_or_default();
    ClientError::check(group.error_code, group.error_message.as_deref())?;
    Ok(group)
}

/// Returns true if a share group has this id.
pub(crate) async fn exists(client: &mut Client, id: &str) -> Result<bool, ClientError> {
    match described(client, id).await {
        Ok(_) => Ok(true),
        Err(failure) if matches!(failure.code, ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion) => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// The start offset and the lag of each share partition of a group. Partitions with an error are left out.
async fn start_offsets(
    client: &mut Client,
    id: &str,
) -> Result<BTreeMap<TopicPartition, DescribeShareGroupOffsetsResponsePartition>, ClientError> {
    let request = requests::share_group_offsets([id]);
    let code = |answer: &DescribeShareGroupOffsetsResponse| answer.groups.first().map_or(0, |group| group.error_code);
    let last = DescribeShareGroupOffsetsRequest::LAST_VERSION;
    let of = CoordinatorKey::Group(id);
    let answer = client.ask_coordinator_up_to(last, "describeShareGroupOffsets", of, &request, code);
    let group = answer.await?.groups.into_iter().next().unwrap_or_default();
    ClientError::check(group.error_code, group.error_message.as_deref())?;
    Ok(group
        .by_partition()
        .filter(|(_, found)| found.error_code == 0)
        .collect())
}
