//! UpdateFeatures: a feature level is finalized only if every registered node supports it.

use crate::controller::{Caller, Controller, Outcome, Refusal};
use crate::metadata::{ConfigResource, MetadataRecord, MetadataVersion, ResourceKind, VersionRange, feature};
use compact_str::CompactString;
use ottla_messages::clear_elr_record::ClearElrRecord;
use ottla_messages::config_record::ConfigRecord;
use ottla_messages::feature_level_record::FeatureLevelRecord;
use ottla_messages::no_op_record::NoOpRecord;
use ottla_messages::partition_change_record::PartitionChangeRecord;
use ottla_messages::update_features_request::UpdateFeaturesRequest;
use ottla_messages::update_features_response::{UpdatableFeatureResult, UpdateFeaturesResponse};
use ottla_types::{ErrorCode, NodeId};
use std::collections::BTreeMap;

const MIN_ISR: &str = "min.insync.replicas";
/// The range of a node that does not list a feature: it supports only level 0, which means "off".
const UNSUPPORTED: VersionRange = VersionRange { min: 0, max: 0 };

/// Upgrade type in an UpdateFeatures request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UpgradeType {
    Upgrade,
    /// A downgrade that must not lose metadata.
    SafeDowngrade,
    /// A downgrade that may lose metadata. If it really would, it is refused like a safe one.
    UnsafeDowngrade,
    Unknown,
}

impl UpgradeType {
    fn from_code(code: i8) -> UpgradeType {
        match code {
            1 => UpgradeType::Upgrade,
            2 => UpgradeType::SafeDowngrade,
            3 => UpgradeType::UnsafeDowngrade,
            _ => UpgradeType::Unknown,
        }
    }
}

impl Controller {
    /// Handles UpdateFeatures (KIP-584). If one update is invalid, none is made.
    pub fn update_features(
        &self,
        caller: &Caller<'_>,
        request: &UpdateFeaturesRequest,
    ) -> Outcome<UpdateFeaturesResponse> {
        let update = |key: &ottla_messages::update_features_request::FeatureUpdateKey| {
            (
                key.feature.clone(),
                (key.max_version_level, UpgradeType::from_code(key.upgrade_type)),
            )
        };
        let updates: BTreeMap<CompactString, (i16, UpgradeType)> = request.feature_updates.iter().map(update).collect();
        let records: Result<Vec<Vec<MetadataRecord>>, Refusal> = updates
            .iter()
            .map(|(name, (level, kind))| self.update_feature(name, *level, *kind))
            .collect();
        let records = match records {
            Ok(records) => records.concat(),
            Err(refusal) => {
                let message = refusal.message.unwrap_or_default();
                let message =
                    format!("The update failed for all features since the following feature had an error: {message}");
                return Outcome::reply(UpdateFeaturesResponse {
                    error_code: refusal.code.code(),
                    error_message: Some(message.into()),
                    ..Default::default()
                });
            }
        };
        // Kafka sends the text "NONE" when there is no error.
        let row = |(feature, _): (&CompactString, _)| UpdatableFeatureResult {
            feature: feature.clone(),
            error_code: 0,
            error_message: Some("NONE".into()),
        };
        // From version 2 on, the response has no result per feature.
        let results = if caller.version <= 1 {
            updates.iter().map(row).collect()
        } else {
            Vec::new()
        };
        let response = UpdateFeaturesResponse {
            results,
            error_message: None,
            ..Default::default()
        };
        if request.validate_only {
            return Outcome::reply(response);
        }
        let mut all = match updates.get(feature::ELIGIBLE_LEADER_REPLICAS) {
            Some((0, _)) => self.drop_eligible(),
            Some(_) if self.image().elr_enabled() => self.elr_safety_records(),
            Some(_) => [self.drop_eligible(), self.elr_safety_records()].concat(),
            None => Vec::new(),
        };
        all.extend(records);
        let kraft_version = updates.get(feature::KRAFT_VERSION).map(|(level, _)| *level);
        Outcome {
            upgrades_quorum: kraft_version > Some(self.settings().quorum.kraft_version),
            ..Outcome::of(all, response).atomic()
        }
    }

    /// Validates the update of one feature and returns its records.
    fn update_feature(&self, name: &str, level: i16, kind: UpgradeType) -> Result<Vec<MetadataRecord>, Refusal> {
        let refuse = |why: String| {
            let message = format!("Invalid update version {level} for feature {name}. {why}");
            Err(Refusal::new(ErrorCode::InvalidUpdateVersion, message))
        };
        if kind == UpgradeType::Unknown {
            return refuse("The controller does not support the given upgrade type.".to_owned());
        }
        if level < 0 {
            return refuse("A feature version cannot be less than 0.".to_owned());
        }
        if let Some(why) = self.unsupported_by(name, level) {
            return refuse(why);
        }
        let current = match name {
            feature::KRAFT_VERSION => self.settings().quorum.kraft_version,
            name => self.image().feature(name),
        };
        if level < current && kind == UpgradeType::Upgrade {
            return refuse(
                "Can't downgrade the version of this feature without setting the upgrade type to either safe or \
                 unsafe downgrade."
                    .to_owned(),
            );
        }
        if level > current && kind != UpgradeType::Upgrade {
            return refuse("Can't downgrade to a newer version.".to_owned());
        }
        if let Some(why) = &self.settings().quorum.why_no_upgrade
            && name == feature::KRAFT_VERSION
            && level > current
        {
            return refuse(why.clone());
        }
        match name {
            feature::METADATA_VERSION => self.update_metadata_version(MetadataVersion(level), kind),
            // kraft.version is not stored as a feature record. Kafka writes a NoOpRecord when it is upgraded, even to
            // the same level.
            feature::KRAFT_VERSION if kind == UpgradeType::Upgrade => Ok(vec![NoOpRecord::default().into()]),
            feature::KRAFT_VERSION if level == current => Ok(Vec::new()),
            feature::KRAFT_VERSION => refuse("Can't downgrade the version of this feature.".to_owned()),
            _ if name == feature::ELIGIBLE_LEADER_REPLICAS && level > 0 && !self.level().eligible_leader_replicas() => {
                refuse(format!(
                    "{name} could not be set to {level} because it depends on {} level 23",
                    feature::METADATA_VERSION
                ))
            }
            name => Ok(vec![
                FeatureLevelRecord {
                    name: name.into(),
                    feature_level: level,
                }
                .into(),
            ]),
        }
    }

    /// The additional checks for `metadata.version`: the level must be known, and a downgrade must not lose metadata.
    fn update_metadata_version(
        &self,
        level: MetadataVersion,
        kind: UpgradeType,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let refuse = |message: String| Err(Refusal::new(ErrorCode::InvalidUpdateVersion, message));
        if !level.is_known() {
            let (first, last) = (MetadataVersion::MINIMUM.0, MetadataVersion::LATEST_UNSTABLE.0);
            let message = format!(
                "Invalid metadata.version {}. Valid versions are from {first} to {last}.",
                level.0
            );
            return refuse(message);
        }
        let current = self.level();
        if level < current && current.loses_metadata_at(level) {
            let why = match kind {
                UpgradeType::UnsafeDowngrade => "Unsafe metadata downgrade is not supported in this version.",
                _ => "Refusing to perform the requested downgrade because it might delete metadata information.",
            };
            let message = format!(
                "Unsupported metadata.version downgrade from {} to {}. {why}",
                current.0, level.0
            );
            return refuse(message);
        }
        let name = feature::METADATA_VERSION.into();
        Ok(vec![
            FeatureLevelRecord {
                name,
                feature_level: level.0,
            }
            .into(),
        ])
    }

    /// Finds the first node that does not support this level, and describes the levels that it supports.
    fn unsupported_by(&self, name: &str, level: i16) -> Option<String> {
        let lacks = |node: String, features: &BTreeMap<CompactString, VersionRange>| {
            let range = features.get(name).copied().unwrap_or(UNSUPPORTED);
            if range.contains(level) {
                return None;
            }
            Some(match range {
                VersionRange { max: 0, .. } => format!("{node} does not support this feature."),
                VersionRange { min, max } if min == max => format!("{node} only supports versions {min}"),
                VersionRange { min, max } => format!("{node} only supports versions {min}-{max}"),
            })
        };
        let own = self.configuration.node_id();
        let local = lacks(format!("Local controller {own}"), &self.settings().features);
        let broker = || {
            self.image()
                .brokers()
                .find_map(|broker| lacks(format!("Broker {}", broker.id), &broker.features))
        };
        let others = || {
            let others = self.image().controllers().filter(|controller| controller.id != own);
            let mut others = others.filter(|_| self.level().controller_registration());
            others.find_map(|controller| lacks(format!("Controller {}", controller.id), &controller.features))
        };
        let unknown = || {
            let is_registered = |id: &NodeId| self.image().controllers().any(|controller| controller.id == *id);
            let mut voters = self.settings().quorum.voters.iter();
            let id = voters.find(|id| **id != own && self.level().controller_registration() && !is_registered(id))?;
            Some(format!(
                "controller {id} has not registered, and may not support this feature"
            ))
        };
        local.or_else(broker).or_else(others).or_else(unknown)
    }

    /// Nothing keeps the lists of eligible leader replicas up to date while the feature is off, so none must outlive
    /// it.
    fn drop_eligible(&self) -> Vec<MetadataRecord> {
        let mut partitions = self.image().topics().flat_map(|topic| topic.partitions());
        let is_needed = partitions.any(|partition| !partition.isr.is_empty() && !partition.eligible_leaders.is_empty());
        let clear = is_needed.then(|| ClearElrRecord::default().into());
        clear.into_iter().chain(self.refill_empty_isrs()).collect()
    }

    /// Without eligible leader replicas, only the ISR says who may lead. So they return to each empty ISR, or else the
    /// last leader does. In Kafka, such a partition needs an unclean election.
    fn refill_empty_isrs(&self) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        for topic in self.image().topics() {
            for partition in topic.partitions().iter().filter(|partition| partition.isr.is_empty()) {
                let replicas = || partition.replicas.iter().copied();
                let mut isr: Vec<NodeId> = replicas().filter(|id| partition.may_be_elected(*id)).collect();
                if isr.is_empty() {
                    isr.extend(replicas().filter(|id| partition.last_known_leaders.contains(id)));
                }
                records.push(MetadataRecord::from(PartitionChangeRecord {
                    topic_id: topic.id,
                    partition_id: partition.index,
                    isr: Some(isr),
                    eligible_leader_replicas: Some(Vec::new()),
                    last_known_elr: Some(Vec::new()),
                    ..Default::default()
                }));
            }
        }
        records
    }

    /// With eligible leader replicas, min.insync.replicas must be the same on all brokers. So it is set for the
    /// cluster and removed from single brokers.
    fn elr_safety_records(&self) -> Vec<MetadataRecord> {
        let record = |resource_name: &str, value: Option<CompactString>| {
            MetadataRecord::from(ConfigRecord {
                resource_type: ResourceKind::Broker.code(),
                resource_name: resource_name.into(),
                name: MIN_ISR.into(),
                value,
            })
        };
        let mut records = Vec::new();
        let cluster = self.image().config(&ConfigResource::all_brokers());
        if !cluster.is_some_and(|cluster| cluster.contains_key(MIN_ISR)) {
            let value = self.configuration.static_min_isr.to_string();
            records.push(record("", Some(value.into())));
        }
        for (resource, values) in self.image().configs() {
            let single = resource.kind == ResourceKind::Broker && !resource.name.is_empty();
            if single && values.contains_key(MIN_ISR) {
                records.push(record(&resource.name, None));
            }
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::QuorumFacts;
    use crate::controller::testing::{World, update_of, updates_of};

    #[test]
    fn invalid_feature_upgrades_and_downgrades_are_refused() {
        for (name, level, kind, code, why) in [
            ("metadata.version", 30, 1, 0, ""),
            (
                "metadata.version",
                29,
                1,
                95,
                "Can't downgrade the version of this feature without setting",
            ),
            (
                "metadata.version",
                29,
                2,
                95,
                "Unsupported metadata.version downgrade from 30 to 29. Refusing to perform the requested downgrade \
                 because it might delete metadata information.",
            ),
            (
                "metadata.version",
                29,
                3,
                95,
                "Unsafe metadata downgrade is not supported in this version.",
            ),
            (
                "metadata.version",
                6,
                3,
                95,
                "Local controller 0 only supports versions 7-30",
            ),
            (
                "metadata.version",
                31,
                1,
                95,
                "Invalid update version 31 for feature metadata.version.",
            ),
            ("no.such", 1, 1, 95, "Local controller 0 does not support this feature."),
            ("no.such", -1, 1, 95, "A feature version cannot be less than 0."),
            (
                "group.version",
                1,
                9,
                95,
                "The controller does not support the given upgrade type.",
            ),
            ("group.version", 1, 1, 95, "Broker 0 does not support this feature."),
            (
                "kraft.version",
                0,
                2,
                95,
                "Can't downgrade the version of this feature.",
            ),
            ("kraft.version", 1, 1, 0, ""),
            ("eligible.leader.replicas.version", 0, 2, 0, ""),
        ] {
            let mut world = World::with_brokers(1);
            let request = update_of(name, level, kind);
            let reply = world.run(|controller, _| controller.update_features(&Caller::any(2), &request));
            assert_eq!(
                reply.error_code, code,
                "{name} {level} {kind}: {:?}",
                reply.error_message
            );
            assert!(
                reply.error_message.unwrap_or_default().contains(why),
                "{name} {level} {kind}"
            );
        }
    }

    #[test]
    fn features_do_not_change_while_a_voter_has_never_registered() {
        let mut world = World::of_quorum(0);
        let quorum = QuorumFacts {
            voters: vec![0, 3],
            ..QuorumFacts::default()
        };
        world.controller.follow_quorum(quorum, world.controller.end(), 1);
        let request = update_of("group.version", 1, 1);
        let reply = world.run(|controller, _| controller.update_features(&Caller::any(2), &request));
        let message = reply.error_message.unwrap_or_default();
        assert!(message.contains("controller 3 has not registered"), "{message}");
    }

    #[test]
    fn the_upgrade_to_kraft_version_1_happens_once_and_is_final() {
        let mut world = World::of_quorum(0);
        let mut update = |(level, kind), validate_only, others: &[(&str, i16)]| {
            let all = [others, &[(feature::KRAFT_VERSION, level)]].concat();
            let request = UpdateFeaturesRequest {
                validate_only,
                ..updates_of(&all, kind)
            };
            let reply = world.run(|controller, _| controller.update_features(&Caller::any(2), &request));
            (reply.error_code, world.quorum_upgrades, world.written().len())
        };
        assert_eq!(update((0, 1), false, &[]), (0, 0, 1), "what it was");
        assert_eq!(update((0, 2), false, &[]), (0, 0, 0), "what it was, as a downgrade");
        assert_eq!(update((2, 1), false, &[]), (95, 0, 0), "an unknown level");
        assert_eq!(update((1, 1), true, &[]), (0, 0, 0), "only asked");
        assert_eq!(update((1, 1), false, &[("no.such", 1)]), (95, 0, 0), "all or nothing");
        assert_eq!(update((1, 1), false, &[]), (0, 1, 1), "done");
        assert_eq!(update((1, 1), false, &[]), (0, 1, 1), "done before");
        assert_eq!(update((0, 2), false, &[]), (95, 1, 0), "no way back");
    }

    #[test]
    fn kraft_version_1_is_refused_if_the_quorum_is_not_ready_for_it() {
        let mut world = World::of_quorum(0);
        world.controller.settings.quorum.why_no_upgrade = Some("A voter does not support it.".into());
        let request = update_of(feature::KRAFT_VERSION, 1, 1);
        let reply = world.run(|controller, _| controller.update_features(&Caller::any(2), &request));
        assert_eq!((reply.error_code, world.quorum_upgrades), (95, 0));
    }

    #[test]
    fn a_partition_without_a_leader_gets_it_back_after_elr_was_turned_off() {
        let mut world = World::with_brokers(2);
        let topic = world.assigned_topic("a", &[&[0]]);
        world.fence(0);
        let request = update_of(feature::ELIGIBLE_LEADER_REPLICAS, 0, 2);
        world.run(|controller, _| controller.update_features(&Caller::any(2), &request));
        assert!(!world.image().elr_enabled());
        world.fence(1);
        world.beat(1, false, false);
        world.beat(0, false, false);
        assert_eq!(world.image().partition(topic, 0).unwrap().leader, 0);
    }

    #[test]
    fn a_partition_without_a_leader_gets_it_back_after_elr_was_turned_on() {
        let mut world = World::with_brokers(2);
        let topic = world.assigned_topic("a", &[&[0]]);
        for (level, kind) in [(0, 2), (1, 1)] {
            let request = update_of(feature::ELIGIBLE_LEADER_REPLICAS, level, kind);
            world.run(|controller, _| controller.update_features(&Caller::any(2), &request));
            if level == 0 {
                world.fence(0);
            }
        }
        // The broker has had a power failure.
        world.start(0, -1, true).unwrap();
        world.beat(0, false, false);
        assert_eq!(world.image().partition(topic, 0).unwrap().leader, 0);
    }

    #[test]
    fn turning_elr_off_clears_the_eligible_replicas_of_a_partition_with_a_leader() {
        let mut world = World::with_brokers(2);
        let topic_id = world.assigned_topic("a", &[&[0, 1]]);
        let shrunk = PartitionChangeRecord {
            topic_id,
            partition_id: 0,
            isr: Some(vec![0]),
            eligible_leader_replicas: Some(vec![1]),
            ..Default::default()
        };
        world.write(vec![shrunk.into()]);
        let request = update_of(feature::ELIGIBLE_LEADER_REPLICAS, 0, 2);
        world.run(|controller, _| controller.update_features(&Caller::any(2), &request));
        assert!(!world.image().partition(topic_id, 0).unwrap().may_be_elected(1));
    }

    #[test]
    fn enabling_elr_sets_min_insync_replicas_at_cluster_level() {
        let mut world = World::with_brokers(1);
        let name = CompactString::from(feature::ELIGIBLE_LEADER_REPLICAS);
        world.write(vec![
            FeatureLevelRecord {
                name: name.clone(),
                feature_level: 0,
            }
            .into(),
        ]);
        let resource = ConfigResource::all_brokers();
        world.write(vec![
            ConfigRecord {
                resource_type: 4,
                resource_name: "".into(),
                name: MIN_ISR.into(),
                value: None,
            }
            .into(),
            ConfigRecord {
                resource_type: 4,
                resource_name: "0".into(),
                name: MIN_ISR.into(),
                value: Some("2".into()),
            }
            .into(),
        ]);
        let request = update_of(&name, 1, 1);
        world.run(|controller, _| controller.update_features(&Caller::any(2), &request));
        assert!(world.image().elr_enabled());
        assert_eq!(
            world
                .image()
                .config(&resource)
                .unwrap()
                .get(MIN_ISR)
                .map(|value| value.as_str()),
            Some("1")
        );
        assert!(world.image().config(&ConfigResource::broker(0)).is_none());
    }
}
