//! `kafka-configs --describe --output json`.
//!
//! Configs, quotas and SCRAM credentials have the same form: an entity, and a list of names with values.

use crate::configs::describe::{configs, missing, selected, singular};
use crate::configs::entities::{CLIENTS, Entities, IPS, USERS};
use crate::configs::{ConfigsError, quotas, usage_error};
use crate::options::Options;
use crate::output::text_or_null;
use crate::topic_configs::source;
use crate::{output, scram_users};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_decisions::auth::scram::Mechanism;
use ottla_messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_text::json::Json;
use ottla_types::ErrorCode;
use std::collections::BTreeMap;

/// The types and names that identify an entity. The name of a default entity is `None`.
type Entity = BTreeMap<String, Option<String>>;
/// The configs of each entity.
type Described = BTreeMap<Entity, Vec<Json>>;

pub async fn describe(client: &mut Client, options: &Options, entities: &Entities) -> Result<(), ConfigsError> {
    let mut described = Described::new();
    match entities.types.first().map_or("", String::as_str) {
        USERS | CLIENTS | IPS => {
            add_quotas(client, entities, &mut described).await?;
            add_credentials(client, entities, &mut described).await?;
        }
        kind => {
            let name = entities.names.first();
            let all = options.has("all");
            let names = selected(client, kind, name, all).await?;
            for name in names.ok_or_else(|| usage_error(missing(kind, name)))? {
                let configs = configs(client, kind, &name, all).await?;
                let entity = Entity::from([(singular(kind).to_owned(), Some(name).filter(|name| !name.is_empty()))]);
                described.insert(entity, configs.iter().map(config).collect());
            }
        }
    }
    output::print(described.into_iter().map(|(entity, configs)| {
        let parts = entity
            .into_iter()
            .map(|(kind, name)| (kind, text_or_null(name.as_deref())));
        Json::of([
            ("entity", Json::Object(parts.collect())),
            ("configs", Json::List(configs)),
        ])
    }));
    Ok(())
}

fn config(config: &DescribeConfigsResourceResult) -> Json {
    let synonyms = config.synonyms.iter().map(|synonym| {
        Json::of([
            ("name", Json::text(synonym.name.as_str())),
            ("value", text_or_null(synonym.value.as_deref())),
            ("source", Json::text(source(synonym.source))),
        ])
    });
    Json::of([
        ("name", Json::text(config.name.as_str())),
        ("value", text_or_null(config.value.as_deref())),
        ("source", Json::text(source(config.config_source))),
        ("sensitive", Json::Bool(config.is_sensitive)),
        ("synonyms", output::list(synonyms)),
    ])
}

/// A quota or a credential. Its value is text, like that of a config.
fn pair(name: &str, value: String) -> Json {
    Json::of([("name", Json::text(name)), ("value", Json::text(value))])
}

async fn add_quotas(client: &mut Client, entities: &Entities, described: &mut Described) -> Result<(), ConfigsError> {
    for entry in quotas::find(client, entities).await? {
        let parts = entry.entity.into_iter();
        let entity = parts.map(|part| (part.entity_type.into(), part.entity_name.map(Into::into)));
        let quotas = entry
            .values
            .iter()
            .map(|quota| pair(&quota.key, quota.value.to_string()));
        described.entry(entity.collect()).or_default().extend(quotas);
    }
    Ok(())
}

/// Adds the mechanisms and iterations of SCRAM credentials. Only users with a name have them.
async fn add_credentials(
    client: &mut Client,
    entities: &Entities,
    described: &mut Described,
) -> Result<(), ClientError> {
    if entities.types != [USERS] || entities.names.iter().any(String::is_empty) {
        return Ok(());
    }
    for user in scram_users::describe(client, &entities.names).await? {
        if user.error_code == ErrorCode::ResourceNotFound.code() {
            continue;
        }
        ClientError::check(user.error_code, user.error_message.as_deref())?;
        let credentials = user.credential_infos.iter().map(|info| {
            let mechanism = Mechanism::from_number(info.mechanism).map_or("UNKNOWN", Mechanism::name);
            pair(mechanism, format!("iterations={}", info.iterations))
        });
        let entity = Entity::from([("user".to_owned(), Some(user.user.to_string()))]);
        described.entry(entity).or_default().extend(credentials);
    }
    Ok(())
}
