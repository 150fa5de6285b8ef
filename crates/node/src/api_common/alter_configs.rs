//! Shared by AlterConfigs and IncrementalAlterConfigs: decides which resources this broker handles itself, and which go
//! to the controller.
//!
//! A handler calls `route_resources`, sends the resources that are left to the controller, and merges both results with
//! `answer_all`.

use crate::session::context::Context;
use compact_str::CompactString;
use ottla_config::alter::Change;
use ottla_config::live::reason_is_hidden;
use ottla_config::providers::has_reference;
use ottla_config::{ConfigError, LiveConfig};
use ottla_decisions::auth::resource;
use ottla_decisions::auth::resource::Resource;
use ottla_security::jaas;
use ottla_types::ErrorCode;
use std::collections::HashMap;

/// How this broker handles one resource.
pub enum Verdict {
    /// The controller has to decide.
    Forward,
    /// This broker has decided.
    Settled(Result<(), ConfigError>),
    /// The client may not change brokers.
    Denied,
}

/// Checks new values for this broker. The check may read files, so it runs only for clients that may change the broker.
pub fn check_broker_changes(
    cx: &Context,
    live: &LiveConfig,
    changes: &[Change],
    check: impl FnOnce() -> Result<(), ConfigError>,
) -> Verdict {
    if !cx.allows(resource::Operation::AlterConfigs, Resource::Cluster) {
        return Verdict::Denied;
    }
    match check().and_then(|()| check_logins(live, changes)) {
        Ok(()) => Verdict::Forward,
        Err(error) => Verdict::Settled(Err(error)),
    }
}

/// A login that cannot be parsed would lock out all users of the listener, including the administrator who wants to
/// correct it.
fn check_logins(live: &LiveConfig, changes: &[Change]) -> Result<(), ConfigError> {
    let logins = changes
        .iter()
        .filter(|change| change.name.ends_with("sasl.jaas.config"));
    for (name, text) in logins.filter_map(|change| Some((&change.name, change.value.as_ref()?))) {
        jaas::parse(&live.resolve(name, text)?).map_err(|reason| {
            ConfigError::BadRequest(if has_reference(text) {
                format!("{name} is not a valid JAAS configuration. {}", reason_is_hidden(name))
            } else {
                format!("{name}: {reason}")
            })
        })?;
    }
    Ok(())
}

/// Decides which resources this broker handles. Returns the verdicts in the order of the resources, and the resources
/// that are left to the controller.
pub fn route_resources<T: Clone>(
    resources: &[T],
    named: impl Fn(&T) -> (i8, &CompactString),
    route: impl Fn(&T) -> Verdict,
) -> (Vec<Verdict>, Vec<T>) {
    let mut counts: HashMap<(i8, &CompactString), usize> = HashMap::new();
    for resource in resources {
        *counts.entry(named(resource)).or_insert(0) += 1;
    }
    let mut forwarded = Vec::new();
    let verdicts = resources.iter().map(|resource| {
        let verdict = match counts.get(&named(resource)) {
            Some(2..) => Verdict::Settled(Err(ConfigError::BadRequest(
                "Each resource must appear at most once.".into(),
            ))),
            _ => route(resource),
        };
        if matches!(verdict, Verdict::Forward) {
            forwarded.push(resource.clone());
        }
        verdict
    });
    (verdicts.collect(), forwarded)
}

/// Combines the results of this broker and of the controller (`decided`) in the order of the resources.
pub fn answer_all<T, A>(
    resources: &[T],
    verdicts: Vec<Verdict>,
    decided: Vec<A>,
    encode: impl Fn(&T, ErrorCode, Option<CompactString>) -> A,
) -> Vec<A> {
    let mut decided = decided.into_iter();
    let answers = resources
        .iter()
        .zip(verdicts)
        .filter_map(|(resource, verdict)| match verdict {
            Verdict::Forward => decided.next(),
            Verdict::Denied => {
                let error = ErrorCode::ClusterAuthorizationFailed;
                Some(encode(resource, error, Some(error.text().into())))
            }
            Verdict::Settled(Ok(())) => Some(encode(resource, ErrorCode::None, None)),
            Verdict::Settled(Err(error)) => {
                let message = Some(error.message()).filter(|text| !text.is_empty());
                Some(encode(resource, error.code(), message.map(CompactString::from)))
            }
        });
    answers.collect()
}

/// The verdict for a resource whose type this API cannot alter.
pub fn unknown_type(number: i8) -> Verdict {
    Verdict::Settled(Err(ConfigError::BadRequest(format!("Unknown resource type {number}"))))
}
