//! Decides what formatting will write, before it writes anything.

use crate::error::FormatError;
use crate::features::FeatureOptions;
use crate::voters::Voter;
use crate::{World, features};
use ottla_config::BrokerConfig;
use ottla_decisions::metadata::{MetadataRecord, MetadataVersion, feature};
use ottla_messages::feature_level_record::FeatureLevelRecord;
use ottla_messages::user_scram_credential_record::UserScramCredentialRecord;
use ottla_types::NodeId;
use std::collections::BTreeSet;

/// What to write into which log dirs.
#[derive(Clone, Debug)]
pub struct Plan {
    pub node_id: NodeId,
    pub cluster_id: String,
    /// All log dirs, including `metadata_folder`.
    pub folders: BTreeSet<String>,
    /// The folder that gets the metadata log.
    pub metadata_folder: String,
    /// The listener name under which the addresses of the voters are stored.
    pub controller_listener: String,
    /// The `metadata.version` with which the cluster begins.
    pub release: MetadataVersion,
    /// The first records of the cluster: the feature levels, and any SCRAM credentials.
    pub records: Vec<MetadataRecord>,
    /// The first voters of the metadata log, if they are stored in the log (KIP-853).
    pub voters: Option<Vec<Voter>>,
    /// Whether folders that are formatted already are skipped. Otherwise they are an error.
    pub ignore_formatted: bool,
}

impl Plan {
    /// A plan for the log dirs in the configuration, with the feature levels that follow from `feature_options`. It has
    /// no voters and no credentials yet.
    pub fn new(
        config: &BrokerConfig,
        cluster_id: String,
        feature_options: &FeatureOptions,
    ) -> Result<Plan, FormatError> {
        let (release, levels) = features::decide(feature_options)?;
        let level = |name: &str| levels.get(name).copied().unwrap_or(0);
        let level_record = |name: &str| {
            let record = FeatureLevelRecord {
                name: name.into(),
                feature_level: level(name),
            };
            MetadataRecord::FeatureLevel(record)
        };
        // `kraft.version` is stored in a control record of the metadata log instead.
        let others = levels
            .keys()
            .map(String::as_str)
            .filter(|name| level(name) > 0 && *name != feature::METADATA_VERSION && *name != feature::KRAFT_VERSION);
        let mut folders: BTreeSet<String> = config.log_dirs().iter().cloned().collect();
        folders.insert(config.metadata_log_dir().to_owned());
        Ok(Plan {
            node_id: config.node_id,
            cluster_id,
            folders,
            metadata_folder: config.metadata_log_dir().to_owned(),
            controller_listener: config.controller_listener_names().first().cloned().unwrap_or_default(),
            release,
            records: std::iter::once(feature::METADATA_VERSION)
                .chain(others)
                .map(level_record)
                .collect(),
            voters: None,
            ignore_formatted: false,
        })
    }

    /// The plan for a node whose log dirs are empty when it starts. A controller becomes the only voter.
    pub fn for_empty_dirs(config: &BrokerConfig, world: &mut World<'_>) -> Result<Plan, FormatError> {
        let feature_options = FeatureOptions {
            unstable: config.unstable_feature_versions(),
            dynamic_quorum: config.voters.is_empty(),
            ..FeatureOptions::default()
        };
        let mut plan = Plan::new(config, world.fresh_id().to_string(), &feature_options)?;
        if config.roles.controller && config.voters.is_empty() {
            plan.voters = Some(vec![standalone_voter(config, world)?]);
        }
        plan.ignore_formatted = true;
        Ok(plan)
    }

    /// Adds SCRAM users to the first records, so that brokers and administrators can log in before any request could
    /// create them (KIP-900).
    pub fn add_credentials(&mut self, credentials: Vec<UserScramCredentialRecord>) -> Result<(), FormatError> {
        if !credentials.is_empty() && !self.release.scram() {
            return Err(FormatError::new(
                "SCRAM is only supported in metadata.version 3.5-IV2 or later.",
            ));
        }
        self.records
            .extend(credentials.into_iter().map(MetadataRecord::UserScramCredential));
        Ok(())
    }
}

/// This node as the only voter of the metadata quorum.
pub fn standalone_voter(config: &BrokerConfig, world: &mut World<'_>) -> Result<Voter, FormatError> {
    if !config.roles.controller {
        return Err(FormatError::new("You can only use --standalone on a controller."));
    }
    let endpoints = config.advertised_controller_listeners();
    let endpoint = endpoints
        .first()
        .ok_or(FormatError::new("No controller listeners found."))?;
    Ok(Voter {
        id: config.node_id,
        directory: world.fresh_id(),
        host: endpoint.host.clone().unwrap_or_else(|| "localhost".to_owned()),
        port: u16::try_from(endpoint.port).unwrap_or_default(),
    })
}
