//! Keeps the schemas within the memory of the nodes, each of which holds all of them.

use crate::error::{Code, Result};
use crate::model::records::Record;
use crate::model::settings::Mode;
use crate::model::state::State;
use ottla_client::hosting::RegistryLimits;
use ottla_config::registry::{MAX_BYTES, MAX_SUBJECT_BYTES};

/// Rejects a change that adds to a registry or a subject that is full. Deletions are always possible.
pub fn check_room(state: &State, records: &[Record], limits: RegistryLimits) -> Result<()> {
    for record in records.iter().filter(|record| adds_bytes(state, record)) {
        if state.bytes >= limits.max_bytes {
            return Err(Code::NotPermitted.because(format!(
                "The schema registry is full: it holds {} bytes. Delete subjects permanently, or raise {MAX_BYTES}",
                state.bytes
            )));
        }
        // An import needs Alter on the cluster, and must be able to copy any subject of another registry.
        if let Record::Schema { subject, .. } = record
            && state.mode(Some(subject)) != Mode::Import
            && let bytes = state.bytes_of(subject)
            && bytes >= limits.max_subject_bytes
        {
            return Err(Code::NotPermitted.because(format!(
                "Subject '{subject}' is full: it holds {bytes} bytes. Delete old versions permanently, or raise \
                 {MAX_SUBJECT_BYTES}"
            )));
        }
    }
    Ok(())
}

fn adds_bytes(state: &State, record: &Record) -> bool {
    match record {
        Record::Schema { value, .. } => value.as_ref().is_some_and(|value| !value.is_deleted),
        Record::Config { value, .. } => value.is_some(),
        // A full registry that is read-only must still be able to allow deletions.
        Record::Mode { subject, value } => value.is_some() && state.in_scope(subject.as_deref()).next().is_none(),
        Record::DeleteSubject { .. } | Record::ClearSubject { .. } | Record::HighestId(_) => false,
    }
}
