//! Reads a topic from its newest records to its oldest.
//!
//! A fetch only reads forward. So each turn fetches a window of offsets before the end of what is left, and goes
//! through it backwards. The next turn belongs to the partition that has the newest records left. Matches of different
//! turns overlap in time; `Cursor::horizon` tells which of them no later match will precede.

use crate::found::Found;
use crate::piece::{Outcome, Piece};
use crate::scan::{FETCH_BYTES, Rest, Search, Visit, nothing_from};
use ottla_client::client::failure::ClientError;
use ottla_records::{Batch, RecordCursor};
use ottla_types::{NodeId, Offset};

/// The number of offsets in the first window of a partition. Later ones follow the size of its records.
pub const FIRST_WINDOW: i64 = 256;
const HEADER_BYTES: usize = 61;
const WINDOW_BYTES: i128 = 2 * FETCH_BYTES as i128;
/// A window that takes more fetches is made smaller.
const MAX_PIECES: usize = 4;
const MAX_GROWTH: i64 = 8;
/// A browser can pass this on exactly.
pub const MAX_EXACT: i64 = (1 << 53) - 1;
/// The records of this many offsets are listed at a time. A batch may have millions.
const MAX_LISTED: i64 = 50_000;
/// A turn ends after this many matches, divided among the partitions, because the caller has to keep them.
const MATCHES_PER_ROUND: usize = 200;
const MIN_MATCHES_PER_TURN: usize = 5;

impl Search<'_> {
    pub(crate) async fn scan_window(
        &mut self,
        leader: NodeId,
        rest: &mut Rest,
        partitions: usize,
        visit: Visit<'_>,
    ) -> Result<(), ClientError> {
        let (from, pieces) = self.fetch_window(leader, rest).await?;
        let mut wanted = (MATCHES_PER_ROUND / partitions).max(MIN_MATCHES_PER_TURN);
        let mut step_goes_on = true;
        let mut visit = |found: Found<'_>| {
            wanted -= 1;
            step_goes_on = visit(found);
            step_goes_on && wanted > 0
        };
        let mut is_whole = true;
        for (batch, outcome) in Vec::from_iter(pieces.iter().flat_map(Piece::batches)).into_iter().rev() {
            let start = batch.header.base_offset.max(rest.next);
            while is_whole && start < rest.end {
                is_whole = match outcome {
                    // All before the end was decided when the search began. A new leader may not know that yet.
                    Some(Outcome::Undecided) if self.conditions().committed => return Err(nothing_from(start)),
                    Some(outcome) => self.scan_end_of_batch(&batch, outcome, rest, &mut visit).await?,
                    None => {
                        rest.end = start;
                        true
                    }
                };
                // All viewers of the page share one thread.
                tokio::task::consume_budget().await;
            }
        }
        if is_whole && !pieces.is_empty() {
            rest.end = rest.end.min(from);
        }
        if !step_goes_on {
            self.end_step();
        }
        Ok(())
    }

    /// Returns the start of the window and its batches, and sizes the next window. There are none if it was too large.
    async fn fetch_window(&mut self, leader: NodeId, rest: &mut Rest) -> Result<(Offset, Vec<Piece>), ClientError> {
        let window = rest.window.clamp(1, MAX_EXACT);
        let from = rest.end.saturating_sub(window).max(rest.next);
        let (mut pieces, mut reached, mut bytes) = (Vec::new(), from, 1);
        while reached < rest.end && pieces.len() < MAX_PIECES {
            let piece = self.fetch(leader, rest, reached).await?;
            let before = reached;
            for (batch, _) in piece
                .batches()
                .take_while(|(batch, _)| batch.header.base_offset < rest.end)
            {
                bytes += (HEADER_BYTES + batch.body.len()) as i128;
            }
            reached = piece
                .batches()
                .last()
                .map_or(before, |(last, _)| last.header.next_offset());
            if reached <= before {
                return Err(nothing_from(before));
            }
            pieces.push(piece);
        }
        let fitting = i128::from(reached.min(rest.end).abs_diff(from)) * WINDOW_BYTES / bytes;
        let is_whole = reached >= rest.end;
        let largest = if is_whole { window * MAX_GROWTH } else { window / 2 };
        rest.window = fitting.min(largest.min(MAX_EXACT).into()) as i64;
        Ok((from, if is_whole { pieces } else { Vec::new() }))
    }

    /// Goes backwards through the last records of the batch that are left. Returns whether the turn goes on.
    async fn scan_end_of_batch(
        &mut self,
        batch: &Batch<'_>,
        outcome: Outcome,
        rest: &mut Rest,
        visit: Visit<'_>,
    ) -> Result<bool, ClientError> {
        let start = batch.header.base_offset.max(rest.next);
        rest.end = rest.end.min(batch.header.next_offset()).max(start);
        let listed = rest.end.saturating_sub(MAX_LISTED).max(start)..rest.end;
        let mut records = Vec::new();
        let plain = self.plain_body(batch);
        let walked = plain.as_ref().map(|plain| {
            batch.continue_records(plain, &mut RecordCursor::default(), |record| {
                let goes_on = record.offset < listed.end && records.len() as i64 <= MAX_LISTED;
                records.extend(listed.contains(&record.offset).then_some(record));
                goes_on
            })
        });
        if !matches!(walked, Some(Ok(()))) {
            self.counts.unreadable = self.counts.unreadable.saturating_add(rest.end.abs_diff(start));
            rest.end = start;
            return Ok(self.has_time());
        }
        for record in records.into_iter().rev() {
            let (offset, time) = (record.offset, record.timestamp);
            let goes_on = self.scan_record(Found::new(rest.index, record, outcome), visit).await?;
            (rest.end, rest.time) = (offset, Some(time.clamp(-1, MAX_EXACT)));
            if !goes_on {
                return Ok(false);
            }
        }
        rest.end = listed.start;
        Ok(self.has_time())
    }
}
