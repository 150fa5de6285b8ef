//! Records that a controller writes when it becomes active: the first ones of a new cluster, or the end of a
//! transaction that another controller left open.

use crate::controller::Controller;
use crate::metadata::{MetadataRecord, MetadataVersion, ResourceKind, feature};
use ottla_messages::abort_transaction_record::AbortTransactionRecord;
use ottla_messages::begin_transaction_record::BeginTransactionRecord;
use ottla_messages::config_record::ConfigRecord;
use ottla_messages::end_transaction_record::EndTransactionRecord;

impl Controller {
    /// Returns the records to append before the first command. `bootstrap` holds the records that formatting the
    /// storage left; they are used only if the log has no metadata.version yet.
    pub fn activation_records(&self, bootstrap: &[MetadataRecord]) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        // The previous controller has stopped in the middle of a metadata transaction, which can never be completed.
        if self.replay.transaction_start().is_some() {
            records.push(
                AbortTransactionRecord {
                    reason: Some("Controller failover".into()),
                }
                .into(),
            );
        }
        if self.image().metadata_version().is_some() {
            return records;
        }
        let level = level_of(bootstrap, feature::METADATA_VERSION);
        // A metadata transaction ensures that a crash cannot leave the cluster with only a part of its first records.
        let transaction = MetadataVersion(level).transactions();
        if transaction {
            records.push(
                BeginTransactionRecord {
                    name: Some("Bootstrap records".into()),
                }
                .into(),
            );
        }
        records.extend_from_slice(bootstrap);
        // Eligible leader replicas need one min.insync.replicas for the whole cluster.
        if level_of(bootstrap, feature::ELIGIBLE_LEADER_REPLICAS) > 0 {
            records.push(MetadataRecord::Config(ConfigRecord {
                resource_type: ResourceKind::Broker.code(),
                resource_name: "".into(),
                name: "min.insync.replicas".into(),
                value: Some(self.configuration.static_min_isr.to_string().into()),
            }));
        }
        if transaction {
            records.push(EndTransactionRecord::default().into());
        }
        records
    }
}

/// The level that the bootstrap records give to this feature, or 0.
fn level_of(bootstrap: &[MetadataRecord], name: &str) -> i16 {
    let mut levels = bootstrap.iter().filter_map(|record| match record {
        MetadataRecord::FeatureLevel(level) if level.name == name => Some(level.feature_level),
        _ => None,
    });
    levels.next().unwrap_or(0)
}
