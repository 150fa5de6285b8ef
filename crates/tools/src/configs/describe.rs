//! `kafka-configs --describe`: prints configs.

use crate::configs::entities::{BROKERS, CLIENTS, Entities, GROUPS, IPS, LOGGERS, METRICS, TOPICS, USERS};
use crate::configs::{ConfigsError, quotas, usage_error, users};
use crate::options::Options;
use crate::topic_configs::source;
use crate::topics::all_topics;
use crate::{failures, java_order, print_line};
use ottla_client::client::failure::ClientError;
use ottla_client::client::{Client, To, requests};
use ottla_decisions::controller::check_topic_name;
use ottla_messages::describe_configs_request::DescribeConfigsRequest;
use ottla_messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_messages::list_config_resources_request::ListConfigResourcesRequest;
use ottla_types::ErrorCode;

/// Prints quotas for users, clients and addresses, also SCRAM credentials for users, and configs for all other types.
pub async fn run(client: &mut Client, options: &Options, entities: &Entities) -> Result<(), ConfigsError> {
    let kind = entities.types[0].as_str();
    match kind {
        USERS | CLIENTS => {
            quotas::describe(client, entities).await?;
            users::describe(client, entities).await
        }
        IPS => quotas::describe(client, entities).await,
        _ => resources(client, kind, entities.names.first(), options.has("all")).await,
    }
}

/// Returns the protocol's resource type for an entity type. 32 stands for groups; users, clients and addresses have no
/// resource type.
pub fn number_of(kind: &str) -> i8 {
    match kind {
        TOPICS => 2,
        BROKERS => 4,
        LOGGERS => 8,
        METRICS => 16,
        _ => 32,
    }
}

/// Returns `topic` for `topics`.
pub fn singular(kind: &str) -> &str {
    kind.get(..kind.len().saturating_sub(1)).unwrap_or(kind)
}

/// Prints the configs of one entity, or of all entities of the type. Without `all`, prints only their dynamic configs.
async fn resources(client: &mut Client, kind: &str, name: Option<&String>, all: bool) -> Result<(), ConfigsError> {
    let Some(names) = selected(client, kind, name, all).await? else {
        failures::report_openly(missing(kind, name));
        return Ok(());
    };
    for name in names {
        match name.as_str() {
            "" => print_line(format_args!("Default configs for {kind} in the cluster are:")),
            name => {
                let which = if all { "All" } else { "Dynamic" };
                print_line(format_args!("{which} configs for {} {name} are:", singular(kind)));
            }
        }
        for entry in configs(client, kind, &name, all).await? {
            let value = |value: &Option<_>| value.as_deref().unwrap_or("null").to_owned();
            let synonyms = entry.synonyms.iter();
            let synonyms =
                synonyms.map(|other| format!("{}:{}={}", source(other.source), other.name, value(&other.value)));
            print_line(format_args!(
                "  {}={} sensitive={} synonyms={{{}}}",
                entry.name,
                value(&entry.value),
                entry.is_sensitive,
                synonyms.collect::<Vec<_>>().join(", ")
            ));
        }
    }
    Ok(())
}

/// Returns the names of the entities to describe, or `None` if the entity with this name does not exist.
pub async fn selected(
    client: &mut Client,
    kind: &str,
    name: Option<&String>,
    all: bool,
) -> Result<Option<Vec<String>>, ConfigsError> {
    let Some(name) = name else {
        return known(client, kind).await.map(Some);
    };
    if kind == TOPICS && !all {
        check_topic_name(name).map_err(usage_error)?;
    }
    // Check that the entity exists, so that a mistyped name is not shown as an entity without configs.
    let exists = all || known(client, kind).await?.contains(name);
    Ok(exists.then(|| vec![name.clone()]))
}

/// The message for an entity that does not exist.
pub fn missing(kind: &str, name: Option<&String>) -> String {
    let kind = singular(kind);
    let name = name.map_or("", String::as_str);
    format!("The {kind} '{name}' doesn't exist and doesn't have dynamic config.")
}

/// Names of all entities of a type. The default configs for all brokers have an empty name.
async fn known(client: &mut Client, kind: &str) -> Result<Vec<String>, ConfigsError> {
    let mut names: Vec<String> = match kind {
        TOPICS => {
            let topics = all_topics(client).await?.topics;
            topics
                .into_iter()
                .filter_map(|topic| Some(topic.name?.into()))
                .collect()
        }
        BROKERS | LOGGERS => {
            let brokers = client.brokers("listNodes").await?;
            let ids = brokers.iter().map(|(id, _)| id.to_string());
            return Ok(ids.chain([String::new()]).collect());
        }
        METRICS => with_configs(client, kind).await?,
        _ => {
            // Groups: those that exist, and those that only have configs so far.
            let groups = client.groups(&[], &[]).await?;
            let mut names: Vec<String> = groups.into_keys().collect();
            match with_configs(client, kind).await {
                Ok(others) => names.extend(others),
                // Older brokers cannot list groups that have configs.
                Err(failure) if failure.code == ErrorCode::UnsupportedVersion => {}
                Err(failure) => return Err(failure.into()),
            }
            names.sort_unstable();
            names.dedup();
            return Ok(names);
        }
    };
    java_order::sort(&mut names, java_order::DEFAULT_CAPACITY, |name| name);
    Ok(names)
}

/// Names of the entities that have configs of their own.
async fn with_configs(client: &mut Client, kind: &str) -> Result<Vec<String>, ClientError> {
    let request = ListConfigResourcesRequest {
        resource_types: vec![number_of(kind)],
    };
    let answer = client.admin_checked(&request).await?;
    Ok(answer
        .config_resources
        .into_iter()
        .map(|resource| resource.resource_name.into())
        .collect())
}

/// Returns the node to ask about an entity. Each broker answers for its own configs.
pub fn node_to_ask(kind: &str, name: &str) -> To {
    match name.parse() {
        Ok(id) if kind == BROKERS || kind == LOGGERS => To::Node(id),
        _ => To::Anyone,
    }
}

/// Fetches the configs of an entity, sorted by name. Without `all`, only those that were set for this entity itself.
pub async fn configs(
    client: &mut Client,
    kind: &str,
    name: &str,
    all: bool,
) -> Result<Vec<DescribeConfigsResourceResult>, ConfigsError> {
    let request = DescribeConfigsRequest {
        include_synonyms: true,
        ..requests::describe_configs(number_of(kind), [name], &[])
    };
    let answer = client.ask("describeConfigs", node_to_ask(kind, name), &request).await?;
    let found = answer.results.into_iter().next().unwrap_or_default();
    ClientError::check(found.error_code, found.error_message.as_deref())?;
    // Only entries from this config source were set for the entity itself. `topic_configs::SOURCES` has the names of
    // the codes. Loggers are not filtered.
    let own = match kind {
        TOPICS => Some(1),
        BROKERS if name.is_empty() => Some(3),
        BROKERS => Some(2),
        METRICS => Some(7),
        GROUPS => Some(8),
        _ => None,
    };
    let shown = |entry: &DescribeConfigsResourceResult| all || own.is_none_or(|own| entry.config_source == own);
    let mut entries: Vec<DescribeConfigsResourceResult> = found.configs.into_iter().filter(shown).collect();
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(entries)
}
