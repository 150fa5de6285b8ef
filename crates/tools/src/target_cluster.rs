//! Says on which cluster a destructive command acts, because the address may come from a forgotten variable.

use crate::exit::ToolExit;
use crate::print_error;
use ottla_client::client::Client;
use ottla_types::ErrorCode;
use std::sync::OnceLock;

static COMMAND_LINE: OnceLock<CommandLine> = OnceLock::new();

/// What is known before the command runs. It is not set under Kafka's names.
pub struct CommandLine {
    /// Whether the declarations of its options say so. Ottla's own tools call `announce` themselves.
    pub is_destructive: bool,
    /// The variable or file that has the address.
    pub address_source: Option<String>,
}

pub fn remember(command_line: CommandLine) {
    COMMAND_LINE.get_or_init(|| command_line);
}

pub async fn announce_if_destructive(client: &mut Client) -> Result<(), ToolExit> {
    if COMMAND_LINE.get().is_some_and(|known| known.is_destructive) {
        announce(client).await?;
    }
    Ok(())
}

/// Prints the id and the address of the cluster to standard error.
pub async fn announce(client: &mut Client) -> Result<(), ToolExit> {
    let id = match client.cluster(false).await {
        Ok(cluster) => Some(cluster.cluster_id),
        // Kafka has had DescribeCluster only since 2.8.
        Err(failure) if failure.code == ErrorCode::UnsupportedVersion => {
            client.metadata("listNodes", Some(Vec::new()), false).await?.cluster_id
        }
        Err(failure) => return Err(failure.into()),
    };
    let servers = client.settings().bootstrap.iter();
    let servers = Vec::from_iter(servers.map(|server| format!("{}:{}", server.host, server.port)));
    let source = COMMAND_LINE.get().and_then(|known| known.address_source.as_ref());
    print_error(format_args!(
        "Acting on cluster {} at {}{}.",
        id.as_deref().unwrap_or("(unknown id)"),
        servers.join(","),
        source.map(|source| format!(" (from {source})")).unwrap_or_default()
    ));
    Ok(())
}
