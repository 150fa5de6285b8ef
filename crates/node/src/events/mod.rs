//! Writes what has happened to the log: one line for each event, with its reason or with the client that asked for it.
//!
//! State machines do no I/O, so they return their events, and the files here word them. A line has a fixed message, and
//! all values are fields. The first field names the subject, because a summary of similar lines lists those.

pub(crate) mod controller;
pub(crate) mod groups;
pub(crate) mod partitions;
pub(crate) mod transactions;

use crate::logging::audit::AuditLog;
use ottla_decisions::controller::events::Actor;

/// Who has made an administrative change, and the audit log that records it.
pub struct Author {
    /// `None` if the cluster has made the change by itself.
    pub actor: Option<Actor>,
    pub audit_log: AuditLog,
}

/// Records an administrative change in both logs. It takes an `&Author`, the message, and fields that are written as
/// `name = value` or `name`.
macro_rules! admin {
    ($author:expr, $message:expr, $($fields:tt)+) => {{
        let author: &$crate::events::Author = $author;
        $crate::events::audit_change!(author, $message, $($fields)+);
        $crate::events::log_change!(author, $message, $($fields)+);
    }};
}

/// Like `admin`, but only for the audit log. Use it for the details of a change that the normal log summarizes.
macro_rules! audit_change {
    ($author:expr, $message:expr, $($fields:tt)+) => {{
        let author: &$crate::events::Author = $author;
        let actor = author.actor.as_ref();
        $crate::logging::audit::audit!(
            author.audit_log,
            $crate::logging::audit::AuditEvent::Change,
            action = $message,
            principal = actor.map(|actor| actor.principal.as_str()),
            address = actor.map(|actor| actor.address),
            client_id = actor.map(|actor| actor.client_id.as_str()),
            $($fields)+
        )
    }};
}

/// Like `admin`, but only for the normal log.
macro_rules! log_change {
    ($author:expr, $message:expr, $($fields:tt)+) => {{
        let author: &$crate::events::Author = $author;
        let actor = author.actor.as_ref();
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
pub(crate) use {admin, audit_change, log_change};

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
