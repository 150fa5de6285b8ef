//! Quotas of users, clients and addresses in `kafka-configs`.
//!
//! A quota belongs to a user, a client id, a pair of both, or an IP address. Each of them also has a default entity,
//! whose quota applies where no other is set. The requests are those of KIP-546.

use crate::configs::alter::Changes;
use crate::configs::entities::{CLIENTS, Entities, IPS, USERS};
use crate::configs::{ConfigsError, usage_error};
use crate::{java_order, print_line};
use ottla_client::client::Client;
use ottla_config::value::java_double;
use ottla_messages::alter_client_quotas_request as asked;
use ottla_messages::alter_client_quotas_request::{AlterClientQuotasRequest, OpData};
use ottla_messages::describe_client_quotas_request::{ComponentData, DescribeClientQuotasRequest};
use ottla_messages::describe_client_quotas_response::EntryData;

// Match types of the DescribeClientQuotas request.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

/// For each entity type: its name in the protocol and its name in the output, in the order of the output.
const KINDS: [(&str, &str, &str); 3] = [
    (USERS, "user", "user-principal"),
    (CLIENTS, "client-id", "client-id"),
    (IPS, "ip", "ip"),
];

fn in_protocol(kind: &str) -> &'static str {
    KINDS
        .iter()
        .find(|(known, ..)| *known == kind)
        .map_or("", |(_, name, _)| name)
}

/// Prints one line for each entity that has quotas and matches the command line.
pub async fn describe(client: &mut Client, entities: &Entities) -> Result<(), ConfigsError> {
    let mut entries = find(client, entities).await?;
    java_order::sort_quotas(&mut entries);
    for entry in entries {
        let whose = KINDS.iter().filter_map(|(_, kind, shown)| {
            let part = entry.entity.iter().find(|part| part.entity_type == *kind)?;
            Some(match &part.entity_name {
                Some(name) => format!("{shown} '{name}'"),
                None => format!("the default {shown}"),
            })
        });
        let whose = whose.collect::<Vec<_>>().join(", ");
        let mut values = entry.values;
        let room = values.len();
        java_order::sort(&mut values, room, |value| &value.key);
        let values: Vec<String> = values
            .iter()
            .map(|value| format!("{}={}", value.key, java_double(value.value)))
            .collect();
        print_line(format_args!("Quota configs for {whose} are {}", values.join(", ")));
    }
    Ok(())
}

/// Fetches the quotas of the entities. The filter is strict: asking for a user does not return the quotas of that user
/// combined with a client id.
pub async fn find(client: &mut Client, entities: &Entities) -> Result<Vec<EntryData>, ConfigsError> {
    if entities.names.len() > entities.types.len() {
        return Err(usage_error("More entity names specified than entity types"));
    }
    let components = entities.types.iter().enumerate().map(|(index, kind)| {
        let (match_type, name) = match entities.names.get(index).map(String::as_str) {
            None => (ANY, None),
            Some("") => (DEFAULT, None),
            Some(name) => (EXACT, Some(name.into())),
        };
        ComponentData {
            entity_type: in_protocol(kind).into(),
            match_type,
            r#match: name,
        }
    });
    let request = DescribeClientQuotasRequest {
        components: components.collect(),
        strict: true,
    };
    let answer = client.admin_checked(&request).await?;
    Ok(answer.entries.unwrap_or_default())
}

/// Like `alter`, but accepts only `connection_creation_rate`, the one quota that addresses have.
pub async fn alter_ip(client: &mut Client, entities: &Entities, changes: &Changes) -> Result<(), ConfigsError> {
    let all = changes.added.keys().chain(&changes.deleted);
    let unknown: Vec<&str> = all
        .map(String::as_str)
        .filter(|key| *key != "connection_creation_rate")
        .collect();
    if !unknown.is_empty() {
        return Err(usage_error(format!(
            "Only connection quota configs can be added for '{IPS}' using --bootstrap-server. Unexpected config names: {}",
            unknown.join(",")
        )));
    }
    alter(client, entities, changes).await
}

/// Sets and removes quotas. Removing a quota that is not set is an error, so the current ones are fetched first.
pub async fn alter(client: &mut Client, entities: &Entities, changes: &Changes) -> Result<(), ConfigsError> {
    let old = find(client, entities).await?.into_iter().next().unwrap_or_default();
    let unknown = changes
        .deleted
        .iter()
        .filter(|key| !old.values.iter().any(|value| value.key == key.as_str()));
    let unknown: Vec<&str> = unknown.map(String::as_str).collect();
    if !unknown.is_empty() {
        return Err(usage_error(format!("Invalid config(s): {}", unknown.join(","))));
    }
    let mut ops = Vec::new();
    for (key, text) in &changes.added {
        let value = text.trim().parse();
        let value =
            value.map_err(|_| usage_error(format!("Cannot parse quota configuration value for {key}: {text}")))?;
        ops.push(OpData {
            key: key.as_str().into(),
            value,
            remove: false,
        });
    }
    ops.extend(changes.deleted.iter().map(|key| OpData {
        key: key.as_str().into(),
        value: 0.0,
        remove: true,
    }));
    // In the protocol, the default entity has a null name.
    let entity = entities
        .types
        .iter()
        .zip(&entities.names)
        .map(|(kind, name)| asked::EntityData {
            entity_type: in_protocol(kind).into(),
            entity_name: (!name.is_empty()).then(|| name.as_str().into()),
        });
    let request = AlterClientQuotasRequest {
        entries: vec![asked::EntryData {
            entity: entity.collect(),
            ops,
        }],
        validate_only: false,
    };
    client.admin_checked(&request).await?;
    Ok(())
}
