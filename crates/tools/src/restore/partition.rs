//! Restores one partition.

use super::requests;
use crate::exit::ToolExit;
use crate::{print_line, progress};
use ottla_client::client::Client;
use ottla_client::client::partitions::{EARLIEST, LATEST, TopicPartition};
use ottla_records::BatchSpec;
use ottla_records::batch::batches;
use ottla_records::control::EndMarker;
use ottla_records::header::BatchHeader;
use ottla_records::restored::FIRST_RESTORED_PRODUCER_ID;
use ottla_system::Instant;
use ottla_tier::restore::batches::BatchReader;
use ottla_tier::restore::history::Piece;
use ottla_tier::storage::RemoteStorage;
use ottla_types::Offset;
use std::time::Duration;

/// Time between two lines of progress if the output is not a terminal.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// A partition of the new topic, and what belongs into it.
pub struct PartitionRestore<'a> {
    pub target: TopicPartition,
    pub storage: &'a RemoteStorage,
    pub pieces: &'a [Piece],
}

impl PartitionRestore<'_> {
    /// The end of the partition. Fails unless an earlier run of the same restore has left it there.
    pub async fn resume_offset(&self, client: &mut Client) -> Result<Offset, ToolExit> {
        let end = requests::offset(client, &self.target, LATEST).await?;
        if end == 0 || self.is_restored_until(client, end).await? {
            return Ok(end);
        }
        Err(ToolExit::failed(format!(
            "{} has or had other records than those to restore. Choose another topic with --new-name.",
            self.target
        )))
    }

    async fn is_restored_until(&self, client: &mut Client, end: Offset) -> Result<bool, ToolExit> {
        let start = requests::offset(client, &self.target, EARLIEST).await?;
        let Some(piece) = self.pieces.iter().rfind(|piece| piece.offsets.start < end) else {
            return Ok(start == end && self.pieces.first().is_some_and(|first| first.offsets.start == end));
        };
        let last = end.min(piece.offsets.end) - 1;
        if last < start {
            return Ok(false);
        }
        let stored = BatchReader::open(self.storage, &piece.segment, last..last + 1)
            .await?
            .next()
            .await?;
        let stored = stored.and_then(|batch| BatchHeader::parse(&batch));
        let own = requests::header_at(client, &self.target, last).await?;
        if stored.is_none_or(|stored| (stored.base_offset, stored.crc) != (own.base_offset, own.crc)) {
            return Ok(false);
        }
        // Only the markers of `abort_open_transactions` may follow.
        let is_marker = |header: BatchHeader| header.is_control() && header.producer_id >= FIRST_RESTORED_PRODUCER_ID;
        Ok(own.next_offset() == end || is_marker(requests::header_at(client, &self.target, end - 1).await?))
    }

    pub async fn run(&self, client: &mut Client, mut next: Offset) -> Result<(), ToolExit> {
        let target = &self.target;
        let Some((first, last)) = self.pieces.first().zip(self.pieces.last()) else {
            print_line(format!("{target}: the store has no records"));
            return Ok(());
        };
        let (start, end) = (first.offsets.start, last.offsets.end);
        let mut megabytes = 0.0;
        let mut reported = Instant::now();
        for Piece { segment, offsets } in &self.pieces[self.pieces.partition_point(|piece| piece.offsets.end <= next)..]
        {
            let mut reader = BatchReader::open(self.storage, segment, next.max(offsets.start)..offsets.end).await?;
            let mut chunk = reader.next().await?;
            while let Some(records) = chunk {
                next = batches(&records).last().map_or(next, |last| last.header.next_offset());
                megabytes += records.len() as f64 / 1e6;
                let (sent, read) = tokio::join!(requests::append(client, target, records), reader.next());
                sent?;
                chunk = read?;
                let percent = 100.0 * (next - start) as f64 / (end - start) as f64;
                let line = format!("Partition {}: {percent:.0} %, {megabytes:.1} MB sent", target.index);
                progress::show(&line);
                if !progress::is_watched() && reported.elapsed() >= REPORT_INTERVAL {
                    print_line(line);
                    reported = Instant::now();
                }
            }
        }
        print_line(format!(
            "{target}: restored offsets {start}-{} ({megabytes:.1} MB sent)",
            end - 1
        ));
        self.abort_open_transactions(client, next).await
    }

    /// No coordinator knows them, so they would block `read_committed` consumers for good.
    async fn abort_open_transactions(&self, client: &mut Client, end: Offset) -> Result<(), ToolExit> {
        let mut open = requests::producers(client, &self.target).await?;
        open.retain(|producer| {
            producer.current_txn_start_offset >= 0 && producer.producer_id >= FIRST_RESTORED_PRODUCER_ID
        });
        for (producer, base_offset) in open.iter().zip(end..) {
            let marker = EndMarker {
                commit: false,
                coordinator_epoch: producer.coordinator_epoch.max(0),
                timestamp: producer.last_timestamp,
            };
            let spec = BatchSpec {
                base_offset,
                producer_id: producer.producer_id,
                producer_epoch: producer.producer_epoch as i16,
                ..BatchSpec::default()
            };
            requests::append(client, &self.target, marker.batch(spec)).await?;
            print_line(format!(
                "{}: aborted the transaction that began at offset {}, because its end was not restored. It may be \
                 committed in other partitions.",
                self.target, producer.current_txn_start_offset
            ));
        }
        Ok(())
    }
}
