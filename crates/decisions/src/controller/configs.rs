//! AlterConfigs and IncrementalAlterConfigs for topics, brokers, groups and client metrics.

use crate::controller::configuration::properties;
use crate::controller::refusal::answer;
use crate::controller::{Action, Caller, Controller, Outcome, Refusal, check_topic_name};
use crate::metadata::{ConfigResource, MetadataRecord, ResourceKind, Topic};
use compact_str::CompactString;
use ottla_config::alter::{Change, Operation, ResourceType, Rules};
use ottla_config::{ConfigError, Properties, alter, keys, mirror};
use ottla_messages::alter_configs_request::AlterConfigsRequest;
use ottla_messages::alter_configs_response::AlterConfigsResponse;
use ottla_messages::clear_elr_record::ClearElrRecord;
use ottla_messages::config_record::ConfigRecord;
use ottla_messages::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use ottla_messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use ottla_messages::partition_change_record::PartitionChangeRecord;
use ottla_messages::{
    alter_configs_request, alter_configs_response, incremental_alter_configs_request,
    incremental_alter_configs_response,
};
use ottla_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

const MIN_ISR: &str = "min.insync.replicas";
/// Checking more resources in one request would delay elections for seconds, even if none of them changes.
const MAX_RESOURCES: usize = 50_000;

/// Result for one resource. Both APIs use it.
struct ResourceResult {
    resource_type: i8,
    resource_name: CompactString,
    result: Result<(), Refusal>,
}

/// The requested change of one resource, with the type and name as the request has them.
struct ResourceChange<T> {
    resource_type: i8,
    resource_name: CompactString,
    change: T,
}

impl<T> ResourceChange<T> {
    fn refused(self, refusal: Refusal) -> ResourceResult {
        ResourceResult {
            resource_type: self.resource_type,
            resource_name: self.resource_name,
            result: Err(refusal),
        }
    }
}

impl Controller {
    /// Handles IncrementalAlterConfigs (KIP-339): changes the keys that the request names, and keeps all others.
    pub fn incremental_alter_configs(
        &self,
        caller: &Caller<'_>,
        request: &IncrementalAlterConfigsRequest,
    ) -> Outcome<IncrementalAlterConfigsResponse> {
        let wanted = request.resources.iter().map(|resource| ResourceChange {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            change: changes(&resource.configs),
        });
        let alter = |resource: &ConfigResource, changes: &Result<Vec<Change>, Refusal>| {
            let changes = changes.as_ref().map_err(Refusal::clone)?;
            self.alter_resource(resource, changes, caller.forwarded, false)
        };
        let outcome = self.alter_each(caller, wanted.collect(), request.validate_only, alter);
        outcome.map(|rows| {
            let row = |row: ResourceResult| {
                let (error_code, error_message) = answer(&row.result);
                incremental_alter_configs_response::AlterConfigsResourceResponse {
                    error_code,
                    error_message,
                    resource_type: row.resource_type,
                    resource_name: row.resource_name,
                }
            };
            IncrementalAlterConfigsResponse {
                responses: rows.into_iter().map(row).collect(),
                ..Default::default()
            }
        })
    }

    /// AlterConfigs replaces all values: a key that the request does not contain loses its value.
    pub fn alter_configs(&self, caller: &Caller<'_>, request: &AlterConfigsRequest) -> Outcome<AlterConfigsResponse> {
        let wanted = request.resources.iter().map(|resource| ResourceChange {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            change: values(&resource.configs),
        });
        let alter =
            |resource: &ConfigResource, change: &Properties| self.replace_resource(resource, change, caller.forwarded);
        let outcome = self.alter_each(caller, wanted.collect(), request.validate_only, alter);
        outcome.map(|rows| {
            let row = |row: ResourceResult| {
                let (error_code, error_message) = answer(&row.result);
                alter_configs_response::AlterConfigsResourceResponse {
                    error_code,
                    error_message,
                    resource_type: row.resource_type,
                    resource_name: row.resource_name,
                }
            };
            AlterConfigsResponse {
                responses: rows.into_iter().map(row).collect(),
                ..Default::default()
            }
        })
    }

    /// The part that both APIs share: refuses unknown and duplicate resources, authorizes the others, and collects the
    /// records that `alter` returns for each. A refused resource does not affect the others.
    fn alter_each<T>(
        &self,
        caller: &Caller<'_>,
        wanted: Vec<ResourceChange<T>>,
        validate_only: bool,
        alter: impl Fn(&ConfigResource, &T) -> Result<Vec<MetadataRecord>, Refusal>,
    ) -> Outcome<Vec<ResourceResult>> {
        if wanted.len() > MAX_RESOURCES {
            let refused = wanted
                .into_iter()
                .map(|resource| resource.refused(Refusal::bare(ErrorCode::PolicyViolation)));
            return Outcome::of(Vec::new(), refused.collect());
        }
        let mut counts: BTreeMap<(i8, CompactString), usize> = BTreeMap::new();
        for resource in &wanted {
            *counts
                .entry((resource.resource_type, resource.resource_name.clone()))
                .or_default() += 1;
        }
        let mut records = Vec::new();
        let mut rows = Vec::new();
        let mut told = BTreeSet::new();
        for ResourceChange {
            resource_type,
            resource_name,
            change,
        } in wanted
        {
            let key = (resource_type, resource_name.clone());
            let result = match ResourceKind::from_code(resource_type) {
                None => {
                    let message = format!("Unknown resource type {resource_type}.");
                    Err(Refusal::new(ErrorCode::UnsupportedVersion, message))
                }
                Some(_) if counts.get(&key) != Some(&1) => {
                    // A resource that is named several times gets only one row in the response.
                    if !told.insert(key) {
                        continue;
                    }
                    Err(Refusal::new(ErrorCode::InvalidRequest, "Duplicate resource."))
                }
                Some(kind) => {
                    let resource = ConfigResource::new(kind, resource_name.clone());
                    let altered = self
                        .authorize(caller, &resource)
                        // The request will be refused, and checking the rest would only delay the heartbeats of
                        // brokers.
                        .and_then(|()| Controller::bounded(records.len()))
                        .and_then(|()| alter(&resource, &change));
                    altered.map(|altered| records.extend(altered))
                }
            };
            rows.push(ResourceResult {
                resource_type,
                resource_name,
                result,
            });
        }
        self.add_clear_elr(&mut records);
        if let Err(refusal) = Controller::bounded(records.len()) {
            records.clear();
            rows.iter_mut().for_each(|row| row.result = Err(refusal.clone()));
        }
        let outcome = Outcome::of(records, rows);
        if validate_only {
            outcome.without_records()
        } else {
            outcome.atomic()
        }
    }

    /// Checks that the caller may alter the configs of this resource. Each type of resource has its own error code.
    fn authorize(&self, caller: &Caller<'_>, resource: &ConfigResource) -> Result<(), Refusal> {
        let denied = match resource.kind {
            ResourceKind::Topic => ErrorCode::TopicAuthorizationFailed,
            ResourceKind::Group => ErrorCode::GroupAuthorizationFailed,
            ResourceKind::Broker | ResourceKind::ClientMetrics => ErrorCode::ClusterAuthorizationFailed,
            ResourceKind::BrokerLogger => {
                let message = "Unexpected resource type BROKER_LOGGER.";
                return Err(Refusal::new(ErrorCode::InvalidRequest, message));
            }
        };
        if caller.rights.resource(Action::AlterConfigs, resource) {
            Ok(())
        } else {
            Err(Refusal::plain(denied))
        }
    }

    /// Returns the records that change the configuration of one resource. `is_new` is for a topic that the same command
    /// creates, so that the image does not have it yet.
    pub(super) fn alter_resource(
        &self,
        resource: &ConfigResource,
        changes: &[Change],
        forwarded: bool,
        is_new: bool,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let stored = self.stored(resource);
        let outcomes = alter::apply(config_kind(resource.kind), &stored, changes).map_err(refusal)?;
        self.check_outcomes(resource, &stored, &outcomes, forwarded)?;
        if !is_new {
            self.check_exists(resource)?;
            check_mirror(resource, &stored, &outcomes)?;
        }
        Controller::bounded(outcomes.len())?;
        Ok(config_records(resource, outcomes))
    }

    /// Like `alter_resource`, but also removes every stored key that `values` does not contain.
    fn replace_resource(
        &self,
        resource: &ConfigResource,
        values: &Properties,
        forwarded: bool,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let stored = self.stored(resource);
        let (mut outcomes, dropped) = alter::replace(config_kind(resource.kind), &stored, values);
        outcomes.extend(dropped);
        self.check_outcomes(resource, &stored, &outcomes, forwarded)?;
        self.check_exists(resource)?;
        check_mirror(resource, &stored, &outcomes)?;
        Controller::bounded(outcomes.len())?;
        Ok(config_records(resource, outcomes))
    }

    /// The dynamic configs that the resource has now.
    fn stored(&self, resource: &ConfigResource) -> Properties {
        self.image()
            .config(resource)
            .map(|stored| properties(stored))
            .unwrap_or_default()
    }

    /// Validates the configuration that the resource would have after the change.
    fn check_outcomes(
        &self,
        resource: &ConfigResource,
        stored: &Properties,
        outcomes: &[alter::AlteredValue],
        forwarded: bool,
    ) -> Result<(), Refusal> {
        if resource.kind == ResourceKind::Topic {
            if resource.name.is_empty() {
                let message = "Default topic resources are not allowed.";
                return Err(Refusal::new(ErrorCode::InvalidRequest, message));
            }
            let named = check_topic_name(&resource.name);
            named.map_err(|error| Refusal::new(ErrorCode::InvalidTopicException, error.to_string()))?;
        }
        let rules = Rules {
            broker: self.config(),
            elr_enabled: self.image().elr_enabled(),
            cordoned_log_dirs: self.level().cordoned_directories(),
            forwarded,
        };
        // A later release may have stored keys that this one does not know. They must not block changes of other keys.
        let mut stored = stored.clone();
        stored.retain(|name, _| match resource.kind {
            ResourceKind::Topic => keys::topic(name).is_some(),
            ResourceKind::Group => keys::group(name).is_some(),
            _ => true,
        });
        rules
            .check(config_kind(resource.kind), &resource.name, &stored, outcomes)
            .map_err(refusal)
    }

    /// Topics and single nodes must exist. Groups and client metrics can be configured under any name.
    fn check_exists(&self, resource: &ConfigResource) -> Result<(), Refusal> {
        match resource.kind {
            ResourceKind::Topic if self.image().topic_id(&resource.name).is_none() => {
                let message = format!("The topic '{}' does not exist.", resource.name);
                Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message))
            }
            ResourceKind::Broker if !resource.name.is_empty() => {
                let id = resource.name.parse().unwrap_or(-1);
                if self.image().broker(id).is_some() || self.image().controller(id).is_some() {
                    Ok(())
                } else {
                    let message = format!("No node with id {} found.", resource.name);
                    Err(Refusal::new(ErrorCode::BrokerIdNotRegistered, message))
                }
            }
            _ => Ok(()),
        }
    }

    /// Clears the eligible leader replicas when min.insync.replicas changes, because they were chosen under the old
    /// value. Unlike in Kafka, a partition without a leader keeps them, because it would otherwise never get one again.
    pub(super) fn add_clear_elr(&self, records: &mut Vec<MetadataRecord>) {
        if !self.image().elr_enabled() {
            return;
        }
        let mut clear = Vec::new();
        let mut names = BTreeSet::new();
        let mut unchanged = BTreeSet::new();
        let new_default = new_default_min_isr(records);
        for record in records.iter() {
            if let MetadataRecord::Config(config) = record
                && config.name == MIN_ISR
            {
                if self.keeps_min_isr(config, new_default) {
                    unchanged.insert(config.resource_name.clone());
                    continue;
                }
                let is_topic = config.resource_type == ResourceKind::Topic.code();
                // An empty name clears them for all topics.
                let topic_name = if is_topic {
                    config.resource_name.clone()
                } else {
                    CompactString::default()
                };
                names.insert(topic_name.clone());
                clear.push(ClearElrRecord { topic_name }.into());
            }
        }
        records.extend(clear);
        if names.contains("") {
            // A new default does not concern the topics that have their own value.
            let keeps_own = |topic: &Topic| {
                let has_own = self.image().topic_value(&topic.name, MIN_ISR).is_some();
                unchanged.contains(&topic.name) || (has_own && !names.contains(&topic.name))
            };
            records.extend(
                self.image()
                    .topics()
                    .flat_map(|topic| keep_candidates(topic, keeps_own(topic))),
            );
        } else {
            let topics = names.iter().filter_map(|name| self.image().topic(name));
            records.extend(topics.flat_map(|topic| keep_candidates(topic, false)));
        }
    }

    /// Whether the same min.insync.replicas applies before and after this record's request. Kafka clears the eligible
    /// replicas even then, and loses their records if the leader's power fails.
    fn keeps_min_isr(&self, record: &ConfigRecord, new_default: Option<Option<&str>>) -> bool {
        let of_cluster = self.image().config(&ConfigResource::all_brokers());
        let of_cluster = of_cluster
            .and_then(|values| values.get(MIN_ISR))
            .map(|value| value.trim());
        let new = record.value.as_deref().map(str::trim);
        if record.resource_type == ResourceKind::Topic.code() {
            let old = self.image().topic_value(&record.resource_name, MIN_ISR);
            let new = new.or(new_default.unwrap_or(of_cluster));
            self.image().topic(&record.resource_name).is_some() && old.or(of_cluster) == new
        } else {
            record.resource_name.is_empty() && of_cluster == new
        }
    }
}

/// The cluster's new min.insync.replicas; `None` if these records do not change it, `Some(None)` if they remove it.
fn new_default_min_isr(records: &[MetadataRecord]) -> Option<Option<&str>> {
    records.iter().find_map(|record| match record {
        MetadataRecord::Config(config) if config.name == MIN_ISR && config.resource_name.is_empty() => {
            Some(config.value.as_deref().map(str::trim))
        }
        _ => None,
    })
}

/// Records that name the candidates again for each partition of this topic that waits for one of them. With
/// `keeps_min_isr`, also for those that have a leader.
fn keep_candidates(topic: &Topic, keeps_min_isr: bool) -> impl Iterator<Item = MetadataRecord> {
    let waiting = topic
        .partitions()
        .iter()
        .filter(move |partition| partition.isr.is_empty() || (keeps_min_isr && !partition.eligible_leaders.is_empty()));
    waiting.map(|partition| {
        MetadataRecord::from(PartitionChangeRecord {
            topic_id: topic.id,
            partition_id: partition.index,
            eligible_leader_replicas: Some(partition.eligible_leaders.clone()),
            last_known_elr: Some(partition.last_known_leaders.clone()),
            ..Default::default()
        })
    })
}

/// One record per key. A record without a value removes the key.
fn config_records(resource: &ConfigResource, outcomes: Vec<alter::AlteredValue>) -> Vec<MetadataRecord> {
    let record = |(name, value): alter::AlteredValue| ConfigRecord {
        resource_type: resource.kind.code(),
        resource_name: resource.name.clone(),
        name: name.into(),
        value: value.map(|value| value.into()),
    };
    outcomes.into_iter().map(|outcome| record(outcome).into()).collect()
}

fn config_kind(kind: ResourceKind) -> ResourceType {
    match kind {
        ResourceKind::Topic => ResourceType::Topic,
        ResourceKind::Broker => ResourceType::Broker,
        ResourceKind::BrokerLogger => ResourceType::BrokerLogger,
        ResourceKind::ClientMetrics => ResourceType::ClientMetrics,
        ResourceKind::Group => ResourceType::Group,
    }
}

fn check_mirror(
    resource: &ConfigResource,
    stored: &Properties,
    outcomes: &[alter::AlteredValue],
) -> Result<(), Refusal> {
    match resource.kind {
        ResourceKind::Topic => mirror::check_change(stored, outcomes).map_err(refusal),
        _ => Ok(()),
    }
}

fn refusal(error: ConfigError) -> Refusal {
    Refusal::new(error.code(), error.message())
}

/// Decodes the changes of one resource. If a request changes one key several times, the last change counts. Brokers
/// check for null values, too, but a client may send its request directly to the controller (KAFKA-21785).
fn changes(configs: &[incremental_alter_configs_request::AlterableConfig]) -> Result<Vec<Change>, Refusal> {
    let invalid = |message: String| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let mut last = BTreeMap::new();
    for config in configs {
        let change = Change {
            name: config.name.to_string(),
            operation: Operation::from(config.config_operation),
            value: config.value.as_ref().map(|value| value.to_string()),
        };
        if let Operation::Unknown(number) = change.operation {
            return invalid(format!("Unknown operation type {number}"));
        }
        if change.operation != Operation::Delete && change.value.is_none() {
            return invalid(format!("Null value not supported for : {}", change.name));
        }
        last.insert(&config.name, change);
    }
    Ok(last.into_values().collect())
}

/// The values of an AlterConfigs request. A null value counts as if the key were missing.
fn values(configs: &[alter_configs_request::AlterableConfig]) -> Properties {
    let given = configs
        .iter()
        .filter_map(|config| Some((config.name.to_string(), config.value.as_ref()?.to_string())));
    given.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::testing::World;
    use ottla_messages::incremental_alter_configs_request as incremental;

    fn resource(kind: i8, name: &str, configs: &[(&str, i8, Option<&str>)]) -> incremental::AlterConfigsResource {
        let config = |(name, config_operation, value): &(&str, i8, Option<&str>)| incremental::AlterableConfig {
            name: (*name).into(),
            config_operation: *config_operation,
            value: value.map(|value| value.into()),
        };
        incremental::AlterConfigsResource {
            resource_type: kind,
            resource_name: name.into(),
            configs: configs.iter().map(config).collect(),
        }
    }

    fn alter(world: &mut World, kind: i8, name: &str, configs: &[(&str, i8, Option<&str>)]) -> (i16, String) {
        let request = IncrementalAlterConfigsRequest {
            resources: vec![resource(kind, name, configs)],
            validate_only: false,
        };
        let reply = world.run(|controller, _| controller.incremental_alter_configs(&Caller::any(1), &request));
        let row = &reply.responses[0];
        (
            row.error_code,
            row.error_message.as_deref().unwrap_or_default().to_owned(),
        )
    }

    #[test]
    fn a_partition_without_a_leader_gets_it_back_after_min_insync_replicas_was_changed() {
        for (kind, name) in [(2, "a"), (4, "")] {
            let mut world = World::with_brokers(1);
            let topic = world.topic("a", 1, 1);
            world.fence(0);
            assert_eq!(alter(&mut world, kind, name, &[(MIN_ISR, 0, Some("2"))]).0, 0);
            world.beat(0, false, false);
            assert_eq!(world.image().partition(topic, 0).unwrap().leader, 0);
        }
    }

    #[test]
    fn eligible_replicas_are_cleared_only_if_min_insync_replicas_changes() {
        let (set, delete) = (0, 1);
        for (has_own, kind, name, operation, value, stays) in [
            (false, 2, "a", set, Some("2"), true),
            (true, 2, "a", delete, None, true),
            (false, 2, "a", set, Some("1"), false),
            (false, 4, "", set, Some("2"), true),
            (false, 4, "", set, Some("1"), false),
            (true, 4, "", set, Some("1"), true),
        ] {
            let mut world = World::with_brokers(2);
            assert_eq!(alter(&mut world, 4, "", &[(MIN_ISR, set, Some("2"))]).0, 0);
            let topic = world.topic("a", 1, 2);
            if has_own {
                assert_eq!(alter(&mut world, 2, "a", &[(MIN_ISR, set, Some("2"))]).0, 0);
            }
            world.fence(1);
            assert_eq!(alter(&mut world, kind, name, &[(MIN_ISR, operation, value)]).0, 0);
            let eligible = &world.image().partition(topic, 0).unwrap().eligible_leaders;
            assert_eq!(eligible.contains(&1), stays, "{name}: {value:?}");
        }
    }

    #[test]
    fn a_request_that_lowers_the_default_and_changes_the_topics_own_value_is_judged_as_a_whole() {
        for (has_own, change, stays) in [
            (true, (MIN_ISR, 1, None), false),
            (false, (MIN_ISR, 0, Some("2")), true),
        ] {
            let mut world = World::with_brokers(2);
            let topic = world.topic("a", 1, 2);
            assert_eq!(alter(&mut world, 4, "", &[(MIN_ISR, 0, Some("2"))]).0, 0);
            if has_own {
                assert_eq!(alter(&mut world, 2, "a", &[(MIN_ISR, 0, Some("2"))]).0, 0);
            }
            world.fence(1);
            let request = IncrementalAlterConfigsRequest {
                resources: vec![resource(2, "a", &[change]), resource(4, "", &[(MIN_ISR, 0, Some("1"))])],
                validate_only: false,
            };
            world.run(|controller, _| controller.incremental_alter_configs(&Caller::any(1), &request));
            let eligible = &world.image().partition(topic, 0).unwrap().eligible_leaders;
            assert_eq!(eligible.contains(&1), stays);
        }
    }

    #[test]
    fn a_request_for_very_many_resources_is_refused_even_if_it_changes_nothing() {
        let resource = |number: usize| incremental::AlterConfigsResource {
            resource_type: 2,
            resource_name: number.to_string().into(),
            configs: Vec::new(),
        };
        let request = IncrementalAlterConfigsRequest {
            resources: (0..=MAX_RESOURCES).map(resource).collect(),
            validate_only: true,
        };
        let reply =
            World::with_brokers(1).run(|controller, _| controller.incremental_alter_configs(&Caller::any(1), &request));
        assert_eq!(reply.responses[0].error_code, ErrorCode::PolicyViolation.code());
    }

    #[test]
    fn a_stored_key_of_a_later_release_does_not_block_changes_of_other_keys() {
        let mut world = World::with_brokers(1);
        world.topic("a", 1, 1);
        let unknown = vec![("of.a.later.release".to_owned(), Some("1".to_owned()))];
        world.write(config_records(&ConfigResource::new(ResourceKind::Topic, "a"), unknown));
        assert_eq!(alter(&mut world, 2, "a", &[("retention.ms", 0, Some("1"))]).0, 0);
        assert_eq!(alter(&mut world, 2, "a", &[("of.a.later.release", 0, Some("2"))]).0, 40);
    }

    #[test]
    fn incremental_alter_configs_starts_from_the_current_or_default_value() {
        let mut world = World::with_brokers(1);
        world.topic("a", 1, 1);
        for (operation, value, after) in [
            (2, Some("compact"), Some("delete,compact")),
            (2, Some("compact"), Some("delete,compact")),
            (3, Some("delete"), Some("compact")),
            (0, Some("delete"), Some("delete")),
            (1, None, None),
        ] {
            assert_eq!(alter(&mut world, 2, "a", &[("cleanup.policy", operation, value)]).0, 0);
            let set = world
                .image()
                .topic_config("a")
                .and_then(|set| set.get("cleanup.policy").cloned());
            assert_eq!(set.as_deref(), after);
        }
    }

    #[test]
    fn invalid_config_changes_are_refused_with_kafkas_messages() {
        let long = "x".repeat(32_768);
        for (kind, name, config, code, message) in [
            (
                2,
                "x",
                ("cleanup.policy", 0, Some("delete")),
                3,
                "The topic 'x' does not exist.",
            ),
            (
                2,
                "a",
                ("no.such", 0, Some("1")),
                40,
                "Unknown topic config name: no.such",
            ),
            (
                2,
                "a",
                ("min.insync.replicas", 2, Some("1")),
                40,
                "Can't APPEND to key min.insync.replicas because its type is not LIST.",
            ),
            (
                2,
                "a",
                ("cleanup.policy", 0, Some(&long[..])),
                40,
                "The configuration value cannot be added because it exceeds the maximum value size of 32767 bytes.",
            ),
            (4, "9", ("x", 0, Some("1")), 102, "No node with id 9 found."),
            (
                4,
                "0",
                ("min.insync.replicas", 0, Some("1")),
                40,
                "Broker-level min.insync.replicas cannot be altered while ELR is enabled.",
            ),
            (
                4,
                "",
                ("min.insync.replicas", 1, None),
                40,
                "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.",
            ),
            (
                8,
                "0",
                ("x", 0, Some("1")),
                42,
                "Unexpected resource type BROKER_LOGGER.",
            ),
            (77, "0", ("x", 0, Some("1")), 35, "Unknown resource type 77."),
        ] {
            let mut world = World::with_brokers(1);
            world.topic("a", 1, 1);
            let answer = alter(&mut world, kind, name, &[config]);
            assert_eq!(answer, (code, message.to_owned()), "{kind} {name}");
        }
    }

    #[test]
    fn the_controller_ignores_the_same_characters_around_min_insync_replicas_as_brokers() {
        let mut world = World::with_brokers(2);
        world.topic("a", 1, 2);
        assert_eq!(
            alter(&mut world, 2, "a", &[("min.insync.replicas", 0, Some("\x012"))]).0,
            0
        );
        world.fence(0);
        assert_eq!(
            world.image().topic("a").unwrap().partition(0).unwrap().eligible_leaders,
            [0]
        );
    }

    #[test]
    fn changing_min_insync_replicas_clears_the_eligible_leader_replicas() {
        let mut world = World::with_brokers(2);
        world.topic("a", 1, 2);
        assert_eq!(alter(&mut world, 2, "a", &[("min.insync.replicas", 0, Some("2"))]).0, 0);
        world.fence(0);
        assert_eq!(
            world.image().topic("a").unwrap().partition(0).unwrap().eligible_leaders,
            [0]
        );
        assert_eq!(alter(&mut world, 2, "a", &[("min.insync.replicas", 0, Some("1"))]).0, 0);
        assert!(
            world
                .image()
                .topic("a")
                .unwrap()
                .partition(0)
                .unwrap()
                .eligible_leaders
                .is_empty()
        );
    }

    #[test]
    fn an_unregistered_broker_is_not_eligible() {
        let mut world = World::with_brokers(2);
        let topic = world.assigned_topic("a", &[&[0, 1]]);
        assert_eq!(alter(&mut world, 2, "a", &[("min.insync.replicas", 0, Some("2"))]).0, 0);
        world.fence(0);
        let request = ottla_messages::unregister_broker_request::UnregisterBrokerRequest { broker_id: 0 };
        world.run(|controller, _| controller.unregister_broker(&request));
        assert!(!world.image().partition(topic, 0).unwrap().may_be_elected(0));
    }

    #[test]
    fn a_leader_that_may_commit_alone_ends_the_eligibility_of_the_others() {
        let mut world = World::with_brokers(2);
        let topic = world.assigned_topic("a", &[&[0, 1]]);
        assert_eq!(alter(&mut world, 2, "a", &[("min.insync.replicas", 0, Some("2"))]).0, 0);
        world.fence(0);
        world.fence(1);
        assert_eq!(alter(&mut world, 2, "a", &[("min.insync.replicas", 0, Some("1"))]).0, 0);
        world.beat(0, false, false);
        let partition = world.image().partition(topic, 0).unwrap();
        assert_eq!(partition.leader, 0);
        assert!(!partition.may_be_elected(1));
    }

    #[test]
    fn alter_configs_removes_configs_that_the_request_does_not_contain() {
        let mut world = World::with_brokers(1);
        world.topic("a", 1, 1);
        alter(
            &mut world,
            2,
            "a",
            &[
                ("min.insync.replicas", 0, Some("1")),
                ("cleanup.policy", 0, Some("compact")),
            ],
        );
        let config = alter_configs_request::AlterableConfig {
            name: "cleanup.policy".into(),
            value: Some("delete".into()),
        };
        let resource = alter_configs_request::AlterConfigsResource {
            resource_type: 2,
            resource_name: "a".into(),
            configs: vec![config],
        };
        let request = AlterConfigsRequest {
            resources: vec![resource],
            validate_only: false,
        };
        world.run(|controller, _| controller.alter_configs(&Caller::any(2), &request));
        let set: Vec<_> = world
            .image()
            .topic_config("a")
            .unwrap()
            .iter()
            .map(|(k, v)| format!("{k}={v}"))
            .collect();
        assert_eq!(set, ["cleanup.policy=delete"]);
    }

    #[test]
    fn a_null_value_or_an_unknown_operation_fails_only_its_own_resource() {
        const NULL: &str = "Null value not supported for : cleanup.policy";
        for (operation, value, message) in [
            (0, None, NULL),
            (2, None, NULL),
            (3, None, NULL),
            (9, Some("delete"), "Unknown operation type 9"),
        ] {
            let mut world = World::with_brokers(1);
            world.topic("a", 1, 1);
            world.topic("b", 1, 1);
            let compact = [("cleanup.policy", 0, Some("compact"))];
            assert_eq!(alter(&mut world, 2, "a", &compact).0, 0);
            let invalid = resource(2, "a", &[("cleanup.policy", operation, value)]);
            let request = IncrementalAlterConfigsRequest {
                resources: vec![invalid, resource(2, "b", &compact)],
                validate_only: false,
            };
            let reply = world.run(|controller, _| controller.incremental_alter_configs(&Caller::any(1), &request));
            let results = reply.responses.iter();
            let results = Vec::from_iter(results.map(|row| (row.error_code, row.error_message.as_deref())));
            assert_eq!(results, [(42, Some(message)), (0, None)]);
            for topic in ["a", "b"] {
                assert_eq!(world.image().topic_value(topic, "cleanup.policy"), Some("compact"));
            }
        }
    }

    #[test]
    fn the_size_limit_of_a_value_counts_bytes_after_an_append() {
        let mut world = World::with_brokers(1);
        let mut append = |letter: &str| {
            let value = letter.repeat(10_000);
            alter(&mut world, 4, "0", &[("metric.reporters", 2, Some(&value))]).0
        };
        assert_eq!(append("\u{e4}"), 0);
        assert_eq!(append("\u{f6}"), ErrorCode::InvalidConfig.code());
    }
}
