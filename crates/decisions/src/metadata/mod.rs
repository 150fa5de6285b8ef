//! Cluster metadata: an immutable image, and the records of `__cluster_metadata` that change it.
//!
//! `Image` is cheap to clone and to read. `Replay` applies records to produce the next image, and reports what has
//! changed.
//!
//! Begin with `image.rs`, then read `replay.rs`. `record.rs` has the format of the records, and `release.rs` says what
//! each `metadata.version` allows.

pub(crate) mod acls;
mod changes;
mod cluster;
#[cfg(test)]
pub(crate) mod driver;
mod image;
mod partition;
mod record;
mod release;
mod replay;
mod snapshot;
#[cfg(test)]
pub(crate) mod testing;
mod view;
mod world;

pub use acls::Acls;
pub use changes::Changes;
pub use cluster::{
    Acl, Broker, ConfigMap, ConfigResource, Controller, DelegationToken, Endpoint, QuotaEntity, ResourceKind,
    ScramCredential, VersionRange,
};
pub use image::{Image, Topic};
pub use partition::{LeaderRecovery, NO_LEADER, Partition, UNCHANGED_LEADER};
pub use record::{MetadataRecord, RecordError};
pub use release::MetadataVersion;
pub use replay::{Replay, ReplayError};
pub use world::{CoordinatorInputs, offsets_compression};

// The names of Kafka's features, such as `metadata.version`.
pub use ottla_types::protocol::features::names as feature;

/// Reserved directory ids, as in Kafka's `DirectoryId`.
pub mod directory {
    use ottla_types::Uuid;

    /// The partition was assigned before metadata records contained directory ids.
    pub const MIGRATING: Uuid = Uuid::ZERO;
    /// The broker has not reported yet in which log dir the replica is.
    pub const UNASSIGNED: Uuid = Uuid::ONE;
    /// The replica cannot be used: its log cannot be opened, or its log dir failed before the broker had reported it.
    pub const LOST: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2]);

    /// Whether this id names a real log dir.
    pub fn is_real(id: Uuid) -> bool {
        ![MIGRATING, UNASSIGNED, LOST].contains(&id)
    }
}
