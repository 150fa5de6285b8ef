//! `kafka-consumer-groups --delete` and `--delete-offsets`: delete groups or their committed offsets.

use crate::consumer_groups::selected_groups;
use crate::exit::ToolExit;
use crate::group_offsets::delete;
use crate::group_offsets::delete::Outcomes;
use crate::group_tool::report_undeleted;
use crate::options::Options;
use crate::{java_exceptions, java_order, print_line};
use ottla_client::client::Client;
use std::collections::BTreeSet;

/// Deletes the selected groups one by one. A failure is reported, but does not stop the others.
pub async fn groups(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let mut deleted = Vec::new();
    let mut failed = Vec::new();
    let selected: BTreeSet<String> = selected_groups(client, options).await?.into_iter().collect();
    for id in selected {
        match delete::group(client, &id).await {
            Ok(()) => deleted.push(id),
            Err(failure) => failed.push((id, java_exceptions::exception(&failure))),
        }
    }
    java_order::sort(&mut deleted, java_order::DEFAULT_CAPACITY, |id| id);
    java_order::sort(&mut failed, java_order::DEFAULT_CAPACITY, |(id, _)| id);
    let deleted: Vec<String> = deleted.iter().map(|id| format!("'{id}'")).collect();
    let deleted = deleted.join(", ");
    if failed.is_empty() {
        print_line(format_args!(
            "Deletion of requested consumer groups ({deleted}) was successful."
        ));
        return Ok(());
    }
    report_undeleted("consumer", &failed);
    if !deleted.is_empty() {
        print_line(format_args!(
            "\nThese consumer groups were deleted successfully: {deleted}"
        ));
    }
    Ok(())
}

/// Deletes a group's committed offsets for the partitions in `--topic`, and prints the result for each.
pub async fn offsets(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let group = options.text("group")?.unwrap_or_default();
    let mut outcomes = Outcomes::new();
    let partitions = delete::wanted(client, options, options.texts("topic"), &mut outcomes).await?;
    delete::offsets(client, group, &partitions, outcomes).await;
    Ok(())
}
