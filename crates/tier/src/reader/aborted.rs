//! Finds the aborted transactions of a block. Each is listed in the segment that has its marker, which may be much
//! later, and may still be local.

use crate::memory::Reservation;
use crate::reader::block::Block;
use crate::reader::cache::LoadError;
use crate::reader::{Polled, Reader, missing};
use crate::remote_log::{RemoteLog, Span};
use crate::segment::RemoteSegment;
use crate::storage::IndexKind;
use crate::store::StoreError;
use ottla_disk::log::Log;
use ottla_disk::storage::txn_index::{self, AbortedTxn};
use ottla_system::spawn_blocking;
use ottla_types::{Offset, Uuid};
use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::task::Waker;

/// A segment id stands for its transaction index, and with two offsets for the transactions of a block.
pub type AbortedKey = (Uuid, Option<(Offset, Offset)>);

/// Aborted transactions in the order of their markers.
pub struct AbortedList {
    transactions: Vec<AbortedTxn>,
    _memory: Reservation,
}

impl AbortedList {
    /// Adds those that overlap these offsets and have their marker below `end`. Returns whether no later one can
    /// overlap.
    pub fn collect(&self, offsets: Range<Offset>, end: Offset, found: &mut Vec<AbortedTxn>) -> bool {
        let first = self.transactions.partition_point(|txn| txn.last_offset < offsets.start);
        self.transactions[first..]
            .iter()
            .take_while(|txn| txn.last_offset < end)
            .any(|txn| {
                found.extend((txn.first_offset < offsets.end).then_some(txn));
                txn.last_stable_offset >= offsets.end
            })
    }
}

impl Reader {
    pub(super) fn aborted_in(
        self: &Arc<Self>,
        log: &Arc<Log>,
        remote: &Arc<RemoteLog>,
        span: &Span,
        block: &Block,
        waker: &Waker,
    ) -> Polled<Arc<AbortedList>> {
        let offsets = block.offsets.start.max(span.offsets.start)..block.offsets.end.min(span.offsets.end);
        self.aborted.get(
            (span.segment.id, Some((offsets.start, offsets.end))),
            Some(waker),
            || {
                let reader = self.clone();
                let log = log.clone();
                let remote = remote.clone();
                Box::pin(async move {
                    let transactions = reader.find_aborted(log, &remote, offsets).await?;
                    let _memory = reader.aborted.reserve(size_of_val(&*transactions) as u64).await?;
                    Ok(AbortedList { transactions, _memory })
                })
            },
        )
    }

    async fn find_aborted(
        self: &Arc<Self>,
        log: Arc<Log>,
        remote: &RemoteLog,
        offsets: Range<Offset>,
    ) -> Result<Vec<AbortedTxn>, LoadError> {
        let mut found = Vec::new();
        let mut next = offsets.start;
        for Span { segment, offsets: used } in remote.spans_from(next) {
            if segment.may_have_aborted {
                let index = poll_fn(|task| self.txn_index(segment, Some(task.waker()))).await?;
                if index.collect(next..offsets.end, used.end, &mut found) {
                    return Ok(found);
                }
            }
            next = used.end;
        }
        if next < remote.copied_end {
            return Err(missing(&log, next).into());
        }
        let local = spawn_blocking(move || {
            let local = log.segments().aborted_transactions(next, offsets.end);
            // Retention may have removed segments that were copied meanwhile.
            (log.local_start() <= next).then_some(local)
        });
        let local = local.await.ok().flatten().ok_or(LoadError::Again)?;
        found.extend(local.map_err(|error| StoreError::Unavailable(error.to_string()))?);
        Ok(found)
    }

    pub(super) fn txn_index(
        self: &Arc<Self>,
        segment: &Arc<RemoteSegment>,
        waker: Option<&Waker>,
    ) -> Polled<Arc<AbortedList>> {
        self.aborted.get((segment.id, None), waker, || {
            let reader = self.clone();
            let segment = segment.clone();
            Box::pin(async move {
                let (index, _memory) = reader
                    .load_index(&segment, IndexKind::Transactions, &reader.aborted)
                    .await?;
                let (entries, rest) = index.as_chunks();
                match entries.iter().map(txn_index::decode).collect() {
                    Some(transactions) if rest.is_empty() => Ok(AbortedList { transactions, _memory }),
                    _ => Err(StoreError::Damaged(format!("the transaction index of {segment} is damaged")).into()),
                }
            })
        })
    }
}
