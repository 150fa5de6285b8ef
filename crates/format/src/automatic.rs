//! Formats the log dirs of a node as the controllers' answers say (`broker/forming.rs`).

use crate::start::{all_dirs, check_empty};
use crate::voters::Voter;
use crate::{FormatError, Plan, World, folders};
use ottla_config::BrokerConfig;
use ottla_disk::storage::replace::replace;
use ottla_messages::describe_cluster_response::KnownVoter;
use ottla_types::Uuid;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Holds the id of the metadata dir until that is formatted. Other nodes may have made it a voter's before a crash.
pub(super) const RESERVED_ID_FILE: &str = "directory.id";

fn reserved_id_file(config: &BrokerConfig) -> PathBuf {
    Path::new(config.metadata_log_dir()).join(RESERVED_ID_FILE)
}

/// Returns `None` unless all log dirs are empty and the node is to format them.
pub fn reserve_directory_id(config: &BrokerConfig) -> Result<Option<Uuid>, FormatError> {
    if !config.auto_format {
        return Ok(None);
    }
    let found = folders::look(all_dirs(config).iter());
    if !found.formatted.is_empty() || !found.broken.is_empty() {
        forget_reserved_id(config);
        return Ok(None);
    }
    check_empty(&found)?;
    let file = reserved_id_file(config);
    let stored = fs::read_to_string(&file).ok().and_then(|text| Uuid::parse(&text));
    let id = stored.unwrap_or_else(|| World::with(|world| world.fresh_id()));
    let written =
        fs::create_dir_all(config.metadata_log_dir()).and_then(|()| replace(&file, id.to_string().as_bytes(), true));
    written.map_err(|error: io::Error| FormatError(format!("{}: {error}", file.display())))?;
    Ok(Some(id))
}

/// Without a cluster id, this begins a new cluster. Returns a line that says what was done.
pub fn format(
    config: &BrokerConfig,
    cluster_id: Option<String>,
    voters: Option<Vec<KnownVoter>>,
) -> Result<String, FormatError> {
    let voter = |known: KnownVoter| Voter {
        id: known.node_id,
        directory: known.directory_id,
        host: known.host.into(),
        port: known.port,
    };
    let which = if cluster_id.is_some() { "the" } else { "a new" };
    World::with(|world| {
        let mut plan = Plan::for_empty_dirs(config, world)?;
        plan.cluster_id = cluster_id.unwrap_or(plan.cluster_id);
        plan.voters = voters.map(|voters| voters.into_iter().map(voter).collect());
        folders::format_folders(&plan, world, &mut |_| ())?;
        forget_reserved_id(config);
        Ok(format!(
            "Formatted {} for {which} cluster {}",
            all_dirs(config).join(", "),
            plan.cluster_id
        ))
    })
}

fn forget_reserved_id(config: &BrokerConfig) {
    // Usually it is gone already. Otherwise the next start tries again.
    let _ = fs::remove_file(reserved_id_file(config));
}
