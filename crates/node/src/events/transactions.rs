//! Logs the transactions that time out.

use crate::events::listed;
use crate::logging::TRANSACTIONS;
use ottla_decisions::transaction::TimedOut;
use ottla_system::standard_error::caused_by;
use tracing::info;

pub fn log(event: TimedOut) {
    let partitions = event
        .partitions
        .iter()
        .flat_map(|(topic, indexes)| indexes.iter().map(move |index| format!("{topic}-{index}")));
    caused_by(&event.transactional_id, || {
        info!(
            target: TRANSACTIONS,
            transactional_id = event.transactional_id.as_str(),
            producer_id = event.producer.id,
            producer_epoch = event.producer.epoch,
            timeout_ms = event.timeout_ms,
            open_ms = event.open_ms,
            partitions = listed(partitions, ","),
            "Transaction timed out and is aborted"
        );
    });
}
