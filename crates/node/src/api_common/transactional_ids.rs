//! Shared by the handlers for transactional producers.

use crate::services::{Coordination, Metadata};
use ottla_decisions::transaction::{Command, Producer, Reply};
use ottla_types::{ErrorCode, ProducerId};

/// Runs a command and returns the producer's id and epoch after it. If the coordinator needs an unused producer id for
/// that, runs the command again with one.
pub async fn producer_after(
    metadata: &Metadata,
    coordinators: &Coordination,
    transactional_id: &str,
    command: impl Fn(Option<ProducerId>) -> Command,
) -> Result<Producer, ErrorCode> {
    let image = metadata.image();
    let transactions = &coordinators.transactions;
    let mut fresh = None;
    loop {
        match transactions.run(&image, transactional_id, command(fresh)).await? {
            Reply::Producer(producer) => return Ok(producer),
            Reply::Refused(error) => return Err(error),
            Reply::NeedsProducerId if fresh.is_none() => fresh = Some(coordinators.next_producer_id().await?),
            _ => return Err(ErrorCode::UnknownServerError),
        }
    }
}

/// Replaces ProducerFenced for old clients that do not know this error.
pub fn downgrade_fenced(error: ErrorCode, knows_fenced: bool) -> ErrorCode {
    match error {
        ErrorCode::ProducerFenced if !knows_fenced => ErrorCode::InvalidProducerEpoch,
        error => error,
    }
}
