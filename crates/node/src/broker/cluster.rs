//! Connects a node to its metadata log and its controller. Both are in this process if the node is a controller, else
//! in another process.

use crate::broker::folders::Folders;
use crate::broker::registering::controller_endpoints;
use crate::broker::sockets::Bound;
use crate::broker::{Failure, random};
use crate::quorum::active_controller::{Identity, Quorum};
use crate::quorum::controller_channel::{ControllerChannel, LocalChannel};
use crate::quorum::metadata_log::MetadataLog;
use crate::quorum::metadata_store::{MetadataStore, StoreSettings};
use crate::quorum::remote_controller::{FORWARDING_PATIENCE, RemoteController};
use crate::quorum::remote_log::{RemoteLog, RemoteSettings};
use crate::services::ControllerAt;
use compact_str::CompactString;
use ottla_base::clock::SharedClock;
use ottla_base::config::BrokerConfig;
use ottla_base::protocol::features::Features;
use ottla_decisions::metadata::VersionRange;
use std::sync::Arc;
use tracing::{error, warn};

/// The node's access to its metadata log and its controller.
pub struct ClusterAccess {
    /// The source of metadata records for this node's observer.
    pub log: Arc<dyn MetadataLog>,
    /// Takes the requests that clients send for the controller, such as CreateTopics.
    pub controller: ControllerAt,
    /// Takes this broker's own requests, such as heartbeats and ISR changes.
    pub channel: Arc<dyn ControllerChannel>,
}

/// A metadata log that was opened.
pub struct Cluster {
    pub access: ClusterAccess,
    pub engine: Engine,
}

/// The task that keeps the metadata log up to date.
pub enum Engine {
    /// This node is the controller and writes the log.
    Leads(Quorum),
    /// This node is only a broker, and fetches the log from the controller.
    Follows(RemoteLog),
}

impl Cluster {
    /// Opens the metadata log, and starts the controller or begins to follow it. This reads files, so it must run on a
    /// blocking thread.
    pub fn start(
        config: &BrokerConfig,
        folders: &Folders,
        sockets: &[Bound],
        clock: &SharedClock,
    ) -> Result<Cluster, Failure> {
        let failed = |error: &dyn std::fmt::Display| {
            let folder = folders.metadata.display();
            format!("the metadata log in {folder}: {error}")
        };
        if config.roles.controller {
            let quorum = lead(config, folders, sockets, clock).map_err(|error| failed(&error))?;
            return Ok(Cluster {
                access: ClusterAccess {
                    log: Arc::new(quorum.handle()),
                    controller: ControllerAt::Here(quorum.handle()),
                    channel: Arc::new(LocalChannel::new(quorum.handle())),
                },
                engine: Engine::Leads(quorum),
            });
        }
        let settings = RemoteSettings::new(config, &folders.cluster_id, folders.metadata_id());
        let remote = RemoteLog::start(folders.metadata_place(), settings, clock.clone());
        let remote = remote.map_err(|error| failed(&error))?;
        let controller = Arc::new(RemoteController::new(
            config,
            remote.handle().leader(),
            FORWARDING_PATIENCE,
        ));
        Ok(Cluster {
            access: ClusterAccess {
                log: Arc::new(remote.handle()),
                controller: ControllerAt::Elsewhere(controller.clone()),
                channel: controller,
            },
            engine: Engine::Follows(remote),
        })
    }
}

impl Engine {
    /// Resolves when the metadata log has failed. The process cannot continue without it.
    pub async fn failed(&self) -> Failure {
        match self {
            Engine::Leads(quorum) => {
                quorum.handle().failed().await;
                "the metadata log failed".into()
            }
            Engine::Follows(log) => log.handle().failed().await.to_string(),
        }
    }

    /// Ends the task and closes the metadata log. A failure is only logged, so that the node still closes its other
    /// logs.
    pub async fn stop(self) {
        let stopped = match self {
            Engine::Leads(quorum) => quorum.stop().await,
            Engine::Follows(log) => log.stop().await,
        };
        if let Err(failure) = stopped {
            error!("the metadata log was not closed: {failure}");
        }
    }
}

/// Starts the controller of this process, as the only voter of the metadata quorum.
fn lead(config: &BrokerConfig, folders: &Folders, sockets: &[Bound], clock: &SharedClock) -> Result<Quorum, Failure> {
    let opened = MetadataStore::open(
        folders.metadata_place(),
        StoreSettings::new(config),
        config.node_id,
        clock.now(),
    );
    let opened = opened.map_err(|error| error.to_string())?;
    opened.warnings.iter().for_each(|warning| warn!("{warning}"));
    // The metadata log is empty although there are partitions, so it was probably lost. Starting a new cluster would
    // rename all partition folders as strays.
    if opened.replay.image().metadata_version().is_none()
        && let Some(partition) = folders.dirs.any_partition()
    {
        let lost = format!("nothing is in it, yet {} is there; bring it back", partition.display());
        return Err(lost);
    }
    let supported = Features::new(config);
    let features = supported.supported().iter().map(|feature| {
        let range = VersionRange {
            min: feature.lowest,
            max: feature.highest,
        };
        (CompactString::from(feature.name), range)
    });
    let identity = Identity {
        cluster_id: folders.cluster_id.clone(),
        features: features.collect(),
        endpoints: controller_endpoints(config, sockets),
        directory: folders.metadata_id(),
        seed: random(),
    };
    Quorum::start(opened, identity, config, clock.clone()).map_err(|error| error.to_string())
}
