//! The latest committed batches in memory, for readers that are up to date. Others get the whole image.

use crate::quorum::metadata_log::{MetadataBatch, MetadataRead};
use ottla_decisions::metadata::Image;
use ottla_types::Offset;
use std::collections::VecDeque;
use std::sync::Arc;

/// Number of records that are kept. Records of an open metadata transaction are kept in addition.
const RECORDS: usize = 1_000;

/// The latest batches and a matching image.
pub struct Tail {
    batches: VecDeque<Arc<MetadataBatch>>,
    /// Number of records in `batches`.
    records: usize,
    /// The image after a batch that leaves no metadata transaction open, so that a follower that starts with it misses
    /// no record.
    image: Arc<Image>,
}

impl Tail {
    /// Readers start with this image.
    pub fn beginning_with(image: Arc<Image>) -> Tail {
        Tail {
            batches: VecDeque::new(),
            records: 0,
            image,
        }
    }

    /// Adds a batch, with the resulting image unless a transaction is open.
    pub fn push(&mut self, batch: Arc<MetadataBatch>, image: Option<Arc<Image>>) {
        self.records += batch.records.len();
        self.batches.push_back(batch);
        if let Some(image) = image {
            self.image = image;
        }
        let covered = self.image.offset;
        // The latest batch always stays, no matter how large it is, because readers need it next.
        while self.records > RECORDS && self.batches.len() > 1 {
            let Some(oldest) = self.batches.front().filter(|oldest| oldest.last_offset <= covered) else {
                break;
            };
            self.records -= oldest.records.len();
            self.batches.pop_front();
        }
    }

    pub fn image(&self) -> Arc<Image> {
        self.image.clone()
    }

    /// The batches from the one that contains `from` on. If that one has been dropped, the reader gets the image
    /// instead, and continues after it with its next read.
    pub fn read(&self, from: Offset) -> MetadataRead {
        match self.batches.front() {
            Some(oldest) if oldest.base_offset <= from => {
                let first = self.batches.partition_point(|batch| batch.last_offset < from);
                MetadataRead::Batches(self.batches.iter().skip(first).cloned().collect())
            }
            _ if from <= self.image.offset => MetadataRead::Snapshot(self.image.clone()),
            _ => MetadataRead::Batches(Vec::new()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_decisions::metadata::{MetadataRecord, Replay};
    use ottla_messages::no_op_record::NoOpRecord;

    fn image(offset: Offset) -> Arc<Image> {
        let mut replay = Replay::default();
        replay.passed(offset, 1);
        replay.publish().0
    }

    fn batch(base_offset: Offset, count: usize) -> Arc<MetadataBatch> {
        let records = vec![MetadataRecord::from(NoOpRecord::default()); count];
        Arc::new(MetadataBatch {
            base_offset,
            last_offset: base_offset + count as Offset - 1,
            epoch: 1,
            records,
        })
    }

    /// The offset of an image, or the first offsets of batches.
    fn read(tail: &Tail, from: Offset) -> Result<Vec<Offset>, Offset> {
        match tail.read(from) {
            MetadataRead::Batches(batches) => Ok(batches.iter().map(|batch| batch.base_offset).collect()),
            MetadataRead::Snapshot(image) => Err(image.offset),
        }
    }

    #[test]
    fn metadata_readers_get_either_all_missing_batches_or_the_whole_image() {
        let mut tail = Tail::beginning_with(image(9));
        assert_eq!((read(&tail, 0), read(&tail, 10)), (Err(9), Ok(vec![])));
        tail.push(batch(10, 2), Some(image(11)));
        tail.push(batch(12, 1), Some(image(12)));
        for (from, expected) in [
            (0, Err(12)),
            (9, Err(12)),
            (10, Ok(vec![10, 12])),
            (11, Ok(vec![10, 12])),
            (12, Ok(vec![12])),
            (13, Ok(vec![])),
        ] {
            assert_eq!(read(&tail, from), expected, "from {from}");
        }
    }

    #[test]
    fn batches_of_an_open_metadata_transaction_are_kept_until_it_ends() {
        let mut tail = Tail::beginning_with(image(-1));
        tail.push(batch(0, 10), Some(image(9)));
        for base in (10..5_010).step_by(100) {
            tail.push(batch(base, 100), None);
        }
        assert_eq!(read(&tail, 0), Err(9), "the image before the transaction");
        assert_eq!(read(&tail, 10).unwrap().len(), 50, "and all of the transaction");
        tail.push(batch(5_010, 1), Some(image(5_010)));
        assert_eq!(read(&tail, 10), Err(5_010));
        assert!(tail.records <= RECORDS);
    }
}
