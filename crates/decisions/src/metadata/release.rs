//! `metadata.version` decides which records, fields and protocol versions a cluster may use.

use ottla_types::protocol::features::{METADATA_VERSION, UNSTABLE_METADATA_VERSION};
use std::fmt;

/// A level of the feature `metadata.version`. Most methods say whether the cluster has a capability at this level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MetadataVersion(pub i16);

impl MetadataVersion {
    /// The lowest level that Kafka 4 supports (3.3-IV3).
    pub const MINIMUM: MetadataVersion = MetadataVersion(METADATA_VERSION.lowest);
    /// The highest level that is released for production.
    pub const LATEST: MetadataVersion = MetadataVersion(METADATA_VERSION.highest);
    /// The level of a new cluster, unless another one is chosen (4.3-IV0). It is below `LATEST` so that Kafka 4.3 can
    /// open the folders and join the cluster.
    pub const DEFAULT: MetadataVersion = MetadataVersion(30);
    /// The highest level that has a name. It is still under development in Kafka.
    pub const LATEST_UNSTABLE: MetadataVersion = MetadataVersion(UNSTABLE_METADATA_VERSION);

    /// Whether SCRAM credentials can be stored in the metadata log (from 3.5-IV2).
    pub fn scram(self) -> bool {
        self.0 >= 11
    }

    /// Before 3.6, shrinking the ISR also raised the leader epoch.
    pub(crate) fn isr_shrink_raises_epoch(self) -> bool {
        self.0 < 12
    }

    /// Whether the metadata log may contain metadata transactions (KIP-868, from 3.6-IV1). They have nothing to do with
    /// the transactions of producers.
    pub fn transactions(self) -> bool {
        self.0 >= 13
    }

    /// Whether delegation tokens can be stored in the metadata log (from 3.6-IV2).
    pub fn delegation_tokens(self) -> bool {
        self.0 >= 14
    }

    /// Whether controllers register themselves and their features (KIP-919, from 3.7-IV0).
    pub fn controller_registration(self) -> bool {
        self.0 >= 15
    }

    /// Whether the metadata says in which log dir each replica is (KIP-858, from 3.7-IV2).
    pub fn directory_assignment(self) -> bool {
        self.0 >= 17
    }

    /// Whether partition records can hold eligible leader replicas (KIP-966, from 4.0-IV1). Whether they are used is a
    /// feature of its own: see `Image::elr_enabled`.
    pub fn eligible_leader_replicas(self) -> bool {
        self.0 >= 23
    }

    /// Whether brokers can report log dirs that are to get no new replicas (from 4.3-IV0).
    pub fn cordoned_directories(self) -> bool {
        self.0 >= 30
    }

    /// Whether formatting puts the first records of a cluster into the first snapshot, instead of
    /// `bootstrap.checkpoint` (KIP-1170, from 4.4-IV0). Earlier releases do not look for them there.
    pub fn bootstraps_from_snapshot(self) -> bool {
        self.0 >= 31
    }

    /// Whether the host of an ACL can be a subnet (KIP-1276, from 4.4-IV1).
    pub(crate) fn subnets_in_acls(self) -> bool {
        self.0 >= 32
    }

    /// Whether the registration of a controller can be removed (KIP-1312, from 4.4-IV2).
    pub(crate) fn controller_unregistration(self) -> bool {
        self.0 >= 33
    }

    /// The Fetch version that followers use. Brokers do not negotiate it; it depends only on this level.
    pub fn replica_fetch_version(self) -> i16 {
        match self.0 {
            27.. => 18,
            21.. => 17,
            19.. => 16,
            10.. => 15,
            9.. => 14,
            _ => 13,
        }
    }

    /// The ListOffsets version that followers use.
    pub fn replica_list_offsets_version(self) -> i16 {
        match self.0 {
            29.. => 11,
            25.. => 10,
            21.. => 9,
            9.. => 8,
            _ => 7,
        }
    }

    /// The WriteTxnMarkers version that transaction coordinators use. From level 30 on, every broker supports version
    /// 2.
    pub fn write_txn_markers_version(self) -> i16 {
        match self.0 {
            30.. => 2,
            _ => 1,
        }
    }

    pub fn is_known(self) -> bool {
        Self::MINIMUM <= self && self <= Self::LATEST_UNSTABLE
    }

    /// Whether a downgrade to `older` loses metadata, because a level in between introduced records or fields that
    /// `older` does not have.
    pub(crate) fn loses_metadata_at(self, older: MetadataVersion) -> bool {
        NEW_RECORDS.iter().any(|level| older.0 < *level && *level <= self.0)
    }

    /// Kafka's name for the level, such as "4.3-IV0".
    pub fn name(self) -> &'static str {
        let index = usize::try_from(self.0 - Self::MINIMUM.0).ok();
        index.and_then(|index| NAMES.get(index)).copied().unwrap_or("unknown")
    }

    /// Finds the level of a release, given as "4.1", "4.1.2" or "4.1-IV0". Without "-IV" the result is the last level
    /// of that release.
    pub fn from_release(release: &str) -> Option<MetadataVersion> {
        let short: Vec<&str> = release.split('.').take(2).collect();
        let short = short.join(".");
        let exact = NAMES.iter().position(|name| **name == short);
        let last = || NAMES.iter().rposition(|name| name.split('-').next() == Some(&short));
        let index = exact.or_else(last)?;
        i16::try_from(index)
            .ok()
            .map(|index| MetadataVersion(Self::MINIMUM.0 + index))
    }
}

impl fmt::Display for MetadataVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Levels that introduced new records or fields.
const NEW_RECORDS: [i16; 12] = [7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33, i16::MAX];

/// Names of all levels from `MINIMUM` on.
const NAMES: [&str; 28] = [
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2", "3.7-IV0", "3.7-IV1",
    "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0",
    "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0", "4.4-IV0", "4.4-IV1", "4.4-IV2", "4.5-IV0",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_versions_can_be_converted_from_and_to_release_names() {
        for (release, level) in [
            ("3.3-IV3", 7),
            ("4.0", 25),
            ("4.1.1", 27),
            ("4.3", 30),
            ("4.4-IV0", 31),
            ("4.4", 33),
        ] {
            assert_eq!(
                MetadataVersion::from_release(release),
                Some(MetadataVersion(level)),
                "{release}"
            );
        }
        assert_eq!(MetadataVersion::from_release("2.8"), None);
        assert_eq!(MetadataVersion(30).to_string(), "4.3-IV0");
    }

    #[test]
    fn the_metadata_version_determines_the_api_versions_of_follower_requests() {
        for (level, fetch, list_offsets) in [
            (7, 13, 7),
            (9, 14, 8),
            (10, 15, 8),
            (19, 16, 8),
            (21, 17, 9),
            (25, 17, 10),
            (27, 18, 10),
            (29, 18, 11),
            (30, 18, 11),
        ] {
            let level = MetadataVersion(level);
            let versions = (level.replica_fetch_version(), level.replica_list_offsets_version());
            assert_eq!(versions, (fetch, list_offsets), "{level}");
        }
    }

    #[test]
    fn downgrades_lose_metadata_if_a_skipped_version_added_records() {
        for (from, to, loses) in [
            (30, 29, true),
            (29, 23, false),
            (29, 22, true),
            (31, 30, false),
            (32, 31, true),
            (33, 32, true),
            (17, 15, true),
        ] {
            assert_eq!(
                MetadataVersion(from).loses_metadata_at(MetadataVersion(to)),
                loses,
                "{from} to {to}"
            );
        }
    }
}
