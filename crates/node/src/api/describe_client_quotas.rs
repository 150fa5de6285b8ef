//! DescribeClientQuotas (key 48, v0–1): the quotas of all users, client ids and addresses that match a filter
//! (KIP-546).
//!
//! A quota belongs to an entity, which has one or two parts: a user, a client id, both, or an IP address. Each part has
//! a name or stands for the default. The filter says for each type of part what it must be.

use crate::services::Metadata;
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::QuotaEntity;
use ottla_messages::describe_client_quotas_request::{ComponentData, DescribeClientQuotasRequest};
use ottla_messages::describe_client_quotas_response::{DescribeClientQuotasResponse, EntityData, EntryData, ValueData};
use ottla_types::ErrorCode;
use std::collections::BTreeMap;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    if !cx.allows(Operation::DescribeConfigs, Resource::Cluster) {
        return DescribeClientQuotasResponse {
            error_code: ErrorCode::ClusterAuthorizationFailed.code(),
            error_message: None,
            entries: None,
            ..DescribeClientQuotasResponse::default()
        };
    }
    let filter = match filter(&request.components) {
        Ok(filter) => filter,
        Err((error, message)) => {
            return DescribeClientQuotasResponse {
                error_code: error.code(),
                error_message: Some(message),
                entries: None,
                ..DescribeClientQuotasResponse::default()
            };
        }
    };
    let image = metadata.image();
    let matching = image
        .quotas()
        .filter(|(entity, _)| matches(entity, &filter, request.strict));
    let entries = matching.map(|(entity, values)| EntryData {
        entity: entity
            .0
            .iter()
            .map(|(kind, name)| EntityData {
                entity_type: kind.clone(),
                entity_name: name.clone(),
            })
            .collect(),
        values: in_kafkas_order(values.iter().map(|(key, value)| ValueData {
            key: key.clone(),
            value: *value,
        })),
    });
    let entries = Some(entries.collect());
    DescribeClientQuotasResponse {
        entries,
        ..DescribeClientQuotasResponse::default()
    }
}

/// Kafka lists the values in the order of a Java hash map, which has 4 buckets for up to three, and otherwise 8.
/// In the small one, the last two keys share a bucket. Their order here is Kafka's if one request has set both.
fn in_kafkas_order(values: impl Iterator<Item = ValueData>) -> Vec<ValueData> {
    let mut order = [
        "consumer_byte_rate",
        "controller_mutation_rate",
        "request_percentage",
        "producer_byte_rate",
    ];
    let mut values = Vec::from_iter(values);
    if values.len() == order.len() {
        order.rotate_right(1);
    }
    values.sort_by_key(|value| order.iter().position(|key| *key == value.key));
    values
}

/// How a filter matches one part of a quota entity.
enum Part {
    /// Exactly this name (match type 0).
    Named(CompactString),
    /// The default entity, which has no name (match type 1).
    Default,
    /// Any name, or the default (match type 2).
    Any,
}

type Filter = BTreeMap<CompactString, Part>;

/// Decodes and checks the components of the request's filter.
fn filter(components: &[ComponentData]) -> Result<Filter, (ErrorCode, CompactString)> {
    let invalid = |message: String| Err((ErrorCode::InvalidRequest, message.into()));
    let mut filter = Filter::new();
    for component in components {
        let kind = &component.entity_type;
        if kind.is_empty() {
            return invalid("Invalid empty entity type.".into());
        }
        if filter.contains_key(kind) {
            return invalid(format!(
                "Entity type {kind} cannot appear more than once in the filter."
            ));
        }
        if !["ip", "user", "client-id"].contains(&kind.as_str()) {
            return Err((
                ErrorCode::UnsupportedVersion,
                format!("Unsupported entity type {kind}").into(),
            ));
        }
        let part = match (component.match_type, &component.r#match) {
            (0, Some(name)) => Part::Named(name.clone()),
            (0, None) => return invalid("Request specified MATCH_TYPE_EXACT, but set match string to null.".into()),
            (1, None) => Part::Default,
            (2, None) => Part::Any,
            (1, Some(_)) => {
                return invalid("Request specified MATCH_TYPE_DEFAULT, but also specified a match string.".into());
            }
            (2, Some(_)) => {
                return invalid("Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.".into());
            }
            (other, _) => return invalid(format!("Unknown match type {other}")),
        };
        filter.insert(kind.clone(), part);
    }
    if filter.contains_key("ip") && filter.len() > 1 {
        return invalid(
            "Invalid entity filter component combination. IP filter component should not be used with user or \
             clientId filter component."
                .into(),
        );
    }
    Ok(filter)
}

/// Whether an entity has all parts that the filter asks for. If `strict`, it must have no other parts.
fn matches(entity: &QuotaEntity, filter: &Filter, strict: bool) -> bool {
    if strict && entity.0.len() != filter.len() {
        return false;
    }
    filter.iter().all(|(kind, part)| {
        let found = entity.0.iter().find(|(of, _)| of == kind);
        match (part, found) {
            (_, None) => false,
            (Part::Any, Some(_)) => true,
            (Part::Default, Some((_, name))) => name.is_none(),
            (Part::Named(wanted), Some((_, name))) => name.as_ref() == Some(wanted),
        }
    })
}
