//! Writes what has happened to the log: one line for each event, with its reason or with the client that asked for it.
//!
//! State machines do no I/O, so they return their events, and the files here word them. A line has a fixed message, and
//! all values are fields. The first field names the subject, because a summary of similar lines lists those.

pub(crate) mod controller;
pub(crate) mod groups;
pub(crate) mod partitions;
pub(crate) mod transactions;

/// Logs an administrative change. It takes an `Option<&Actor>`, the message, and fields as `tracing::info!` does.
macro_rules! admin {
    ($actor:expr, $message:expr, $($fields:tt)+) => {{
        let actor: Option<&ottla_decisions::controller::events::Actor> = $actor;
        ottla_system::standard_error::caused_by(actor.map(|actor| (&actor.principal, actor.address)), || {
            tracing::info!(
                target: $crate::logging::ADMIN,
                $($fields)+,
                principal = actor.map(|actor| actor.principal.as_str()),
                address = actor.map(|actor| tracing::field::display(actor.address)),
                client_id = actor.map(|actor| actor.client_id.as_str()),
                "{}",
                $message
            )
        })
    }};
}
pub(crate) use admin;

/// Names the first few items, and counts the rest.
fn listed(items: impl IntoIterator<Item: std::fmt::Display>, separator: &str) -> String {
    const MAX_NAMED: usize = 10;
    let mut items = items.into_iter();
    let named = Vec::from_iter(items.by_ref().take(MAX_NAMED).map(|item| item.to_string())).join(separator);
    match items.count() {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
