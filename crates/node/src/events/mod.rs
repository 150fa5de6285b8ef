//! Writes what has happened to the log: one line for each event, with its reason or with the client that asked for it.
//!
//! State machines do no I/O, so they return their events, and the files here word them. A line has a fixed message, and
//! all values are fields. The first field names the subject, because a summary of similar lines lists those.

pub(crate) mod controller;
pub(crate) mod partitions;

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
