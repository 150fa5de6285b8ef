//! Describes the changes of the registry for the normal log and the audit log.

use crate::model::records::Record;
use ottla_client::hosting::{Caller, RegistryChange};
use std::sync::Arc;

/// The changes of a batch that is being written. If this is dropped without a result, as after a timeout, they are
/// logged as unconfirmed, because they may still take effect.
pub struct PendingChanges {
    caller: Arc<dyn Caller>,
    changes: Vec<RegistryChange>,
}

impl PendingChanges {
    pub fn new(caller: Arc<dyn Caller>, records: &[Record]) -> PendingChanges {
        let changes = records.iter().filter_map(describe).collect();
        PendingChanges { caller, changes }
    }

    /// Logs the changes if their batch was committed, and forgets them otherwise.
    pub fn finish(mut self, is_committed: bool) {
        let changes = std::mem::take(&mut self.changes);
        if is_committed {
            changes.iter().for_each(|change| self.caller.log_change(change, true));
        }
    }
}

impl Drop for PendingChanges {
    fn drop(&mut self) {
        for change in &self.changes {
            self.caller.log_change(change, false);
        }
    }
}

fn describe(record: &Record) -> Option<RegistryChange> {
    let change = |action, subject: Option<&String>| RegistryChange {
        action,
        subject: subject.cloned(),
        version: None,
        schema_id: None,
        to: None,
    };
    Some(match record {
        Record::Schema {
            subject,
            version,
            value,
        } => {
            let action = match value {
                Some(value) if value.is_deleted => "Schema version soft-deleted",
                Some(_) => "Schema registered",
                None => "Schema version permanently deleted",
            };
            RegistryChange {
                version: Some(*version),
                schema_id: value.as_ref().map(|value| value.id),
                ..change(action, Some(subject))
            }
        }
        Record::Config { subject, value: None } => change("Schema config deleted", subject.as_ref()),
        Record::Config {
            subject,
            value: Some(config),
        } => RegistryChange {
            to: Some(config.text().to_owned()),
            ..change("Schema config set", subject.as_ref())
        },
        Record::Mode { subject, value: None } => change("Schema mode deleted", subject.as_ref()),
        Record::Mode {
            subject,
            value: Some(mode),
        } => RegistryChange {
            to: Some(mode.name().to_owned()),
            ..change("Schema mode set", subject.as_ref())
        },
        Record::DeleteSubject {
            subject,
            value: Some(_),
        } => change("Subject soft-deleted", Some(subject)),
        Record::DeleteSubject { subject, value: None } => change("Subject permanently deleted", Some(subject)),
        Record::ClearSubject { .. } | Record::HighestId(_) => return None,
    })
}
