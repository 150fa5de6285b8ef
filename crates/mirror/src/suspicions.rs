//! A task that settles the suspicions of the copiers: it compares the partition, which then goes on or stops.

use crate::compare::Comparison;
use crate::leaders::Leaders;
use crate::partition::{COPY_AGAIN, Phase, Suspicion, TRUNCATED};
use crate::shared::Shared;
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_system::date;
use ottla_types::ErrorCode;
use std::sync::Arc;

pub(crate) async fn compare_in_turn(shared: Arc<Shared>, source: Client, target: Client) {
    let (mut source, mut target) = (Leaders::new(source), Leaders::new(target));
    loop {
        let partition = shared.next_to_compare().await;
        let Phase::Comparing(suspicion) = partition.copy.lock().phase else {
            continue;
        };
        let began_at = date();
        let mut comparison = Comparison {
            source: &mut source,
            target: &mut target,
            settings: &shared.settings,
            partition: &partition.name,
            is_compacted: suspicion == Suspicion::OldGap || partition.is_compacted(),
        };
        let verdict = settle(&mut comparison, suspicion).await;
        let mut copy = partition.copy.lock();
        match verdict {
            Ok(None) => copy.is_equal(partition.retention_ms(), began_at, date()),
            Ok(Some(reason)) => copy.phase = Phase::Stopped(format!("{reason} {COPY_AGAIN}")),
            Err(failure) if failure.code == ErrorCode::CorruptMessage => {
                copy.phase = Phase::Stopped(failure.to_string())
            }
            Err(failure) => {
                copy.failed(format!("a comparison: {failure}"), date());
                copy.phase = Phase::Unlocated;
            }
        }
    }
}

/// Returns why the partition must stop, if it must.
async fn settle(comparison: &mut Comparison<'_>, suspicion: Suspicion) -> Result<Option<String>, ClientError> {
    let late = "Probably compaction has removed a tombstone or a marker before it was copied. Raise \
                delete.retention.ms in the source.";
    let Suspicion::OtherBatch(from) = suspicion else {
        let compared = comparison.run(0).await?;
        let forgotten = compared
            .forgotten_transaction
            .map(|first| format!("The source has nothing left of the transaction that began at offset {first}."));
        return Ok(compared
            .difference
            .or(forgotten)
            .map(|difference| format!("{difference} {late}")));
    };
    let mut compared = comparison.run(from).await?;
    if compared.difference.is_none() && compared.equal == 0 && comparison.is_compacted {
        compared = comparison.run(0).await?;
    }
    let cause = if comparison.is_compacted {
        "The source was truncated, or has removed a tombstone before it was copied."
    } else {
        TRUNCATED
    };
    Ok(compared.difference.map(|difference| format!("{difference} {cause}")))
}
