//! Logs the same change of any number of partitions: a few one by one, and many as a summary with the details at DEBUG.

use crate::events::{Author, audit_change, log_change};
use crate::logging::{RECOVERY, STATE};
use ottla_decisions::controller::events::Transition;
use ottla_system::standard_error::caused_by;
use ottla_types::{NodeId, Offset};
use std::collections::BTreeSet;
use tracing::{debug, info, warn};

/// More partitions than this make a summary.
const MAX_SINGLE_LINES: usize = 5;
/// A summary names this many partitions, and as many topics.
const MAX_NAMED: usize = 10;

/// How a change is logged.
#[derive(Clone, Copy)]
pub enum Kind<'a> {
    /// Part of the cluster's normal work, for this reason.
    Normal(&'a str),
    /// It undoes an earlier failure or stop, so there is no hurry to tell.
    Recovery(&'a str),
    /// It costs availability or records, for this reason.
    Harmful(&'a str),
    /// An administrative change.
    Admin(&'a Author),
}

/// A value that a partition has before or after a change.
pub trait Value {
    fn text(&self) -> String;
}

impl Value for Vec<NodeId> {
    fn text(&self) -> String {
        if self.is_empty() {
            return "none".to_owned();
        }
        Vec::from_iter(self.iter().map(NodeId::to_string)).join(",")
    }
}

impl Value for Offset {
    fn text(&self) -> String {
        self.to_string()
    }
}

/// The fields of a line about one partition, or of a summary.
#[derive(Default)]
struct Fields {
    topic: Option<String>,
    partition: Option<i32>,
    from: Option<String>,
    to: Option<String>,
    topics: Option<String>,
    partitions: Option<usize>,
    first: Option<String>,
}

pub fn log<T: Value>(message: &str, kind: Kind<'_>, transitions: &[Transition<T>]) {
    if let Kind::Admin(author) = kind {
        for one in transitions {
            audit_change!(
                author,
                message,
                topic = one.topic.as_str(),
                partition = one.partition,
                from = one.from.text(),
                to = one.to.text()
            );
        }
    }
    if transitions.len() <= MAX_SINGLE_LINES {
        return transitions.iter().for_each(|one| write(message, kind, single(one)));
    }
    write(message, kind, summary(transitions));
    for Transition {
        topic,
        partition,
        from,
        to,
    } in transitions
    {
        debug!(target: STATE, %topic, partition, from = from.text(), to = to.text(), "{message}");
    }
}

fn single<T: Value>(one: &Transition<T>) -> Fields {
    Fields {
        topic: Some(one.topic.to_string()),
        partition: Some(one.partition),
        from: Some(one.from.text()),
        to: Some(one.to.text()),
        ..Fields::default()
    }
}

fn summary<T: Value>(transitions: &[Transition<T>]) -> Fields {
    let names = BTreeSet::from_iter(transitions.iter().map(|one| one.topic.as_str()));
    let mut topics = Vec::from_iter(names.iter().take(MAX_NAMED).copied()).join(",");
    if names.len() > MAX_NAMED {
        topics += &format!(" and {} more", names.len() - MAX_NAMED);
    }
    let name = |one: &Transition<T>| {
        format!(
            "{}-{} from {} to {}",
            one.topic,
            one.partition,
            one.from.text(),
            one.to.text()
        )
    };
    Fields {
        topics: Some(topics),
        partitions: Some(transitions.len()),
        first: Some(Vec::from_iter(transitions.iter().take(MAX_NAMED).map(name)).join("; ")),
        ..Fields::default()
    }
}

fn write(message: &str, kind: Kind<'_>, fields: Fields) {
    let Fields {
        topic,
        partition,
        from,
        to,
        topics,
        partitions,
        first,
    } = fields;
    // Each message has a limit of its own, so that changes of ISRs do not hide those of leaders.
    caused_by(message, || match kind {
        Kind::Normal(reason) => {
            info!(target: STATE, topic, partition, from, to, topics, partitions, reason, first, "{message}");
        }
        Kind::Recovery(reason) => {
            info!(name: RECOVERY, target: STATE, topic, partition, from, to, topics, partitions, reason, first, "{message}");
        }
        Kind::Harmful(reason) => {
            warn!(target: STATE, topic, partition, from, to, topics, partitions, reason, first, "{message}");
        }
        Kind::Admin(author) => log_change!(author, message, topic, partition, from, to, topics, partitions, first),
    });
}
