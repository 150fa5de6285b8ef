//! The new segment that a compaction or a repair writes. Its files are first called `.cleaned`, then `.swap`, and
//! finally take the place of the old ones.
//!
//! As long as one file is still called `.cleaned`, the segment is discarded after a crash. Once all are called `.swap`,
//! the next start completes the replacement.

use crate::storage::file_pool::FilePool;
use crate::storage::folder::Folder;
use crate::storage::index_builder::IndexBuilder;
use crate::storage::replace::{remove_if_there, with_suffix};
use crate::storage::segment::Segment;
use crate::storage::txn_index::AbortedTxn;
use crate::storage::{folder, txn_index};
use ottla_records::header::{BatchHeader, HEADER_SIZE};
use ottla_system as system;
use ottla_system::crash_point;
use ottla_system::crash_point::half;
use ottla_types::Offset;
use std::fs::File;
use std::io;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

/// Maximum size of the `.log` file, as in Kafka, because the offset index stores positions in 32 bits.
const MAX_BYTES: u64 = i32::MAX as u64;
const WRITEBACK_BYTES: u64 = 2 << 20;

/// A compacted segment that is being written.
pub struct CleanedSegment {
    folder: Arc<Folder>,
    base_offset: Offset,
    next_offset: Offset,
    log: File,
    /// Batches that are not written to `log` yet.
    buffer: Vec<u8>,
    room: usize,
    size: u64,
    /// The disk has got the bytes below this position.
    written_back: u64,
    builder: IndexBuilder,
    aborted: Vec<AbortedTxn>,
    /// Suffixes of the files that exist, in the order in which they are renamed.
    kinds: Vec<&'static str>,
}

impl CleanedSegment {
    /// Creates the segment. At most `room` bytes are buffered in memory.
    pub fn create(
        folder: &Arc<Folder>,
        base_offset: Offset,
        index_interval_bytes: u32,
        room: usize,
    ) -> io::Result<CleanedSegment> {
        Ok(CleanedSegment {
            folder: folder.clone(),
            base_offset,
            next_offset: base_offset,
            log: create_file(folder, base_offset, folder::LOG)?,
            buffer: Vec::new(),
            room,
            size: 0,
            written_back: 0,
            builder: IndexBuilder::new(base_offset, index_interval_bytes),
            aborted: Vec::new(),
            kinds: vec![folder::LOG],
        })
    }

    pub fn base_offset(&self) -> Offset {
        self.base_offset
    }

    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// Whether this batch fits the indexes, and `max_bytes` unless it is the first.
    pub fn has_room_for(&self, header: &BatchHeader, max_bytes: u64) -> bool {
        let size = self.size + header.size().unwrap_or(HEADER_SIZE) as u64;
        (self.size == 0 || size <= max_bytes) && header.last_offset() - self.base_offset <= i64::from(i32::MAX)
    }

    pub fn size(&self) -> u64 {
        self.size
    }

    /// Number of aborted transactions in its index.
    pub fn aborted(&self) -> u64 {
        self.aborted.len() as u64
    }

    /// See `TxnIndex::checksum`.
    pub fn txn_checksum(&self) -> u32 {
        self.aborted.iter().fold(0, |checksum, txn| {
            crc32c::crc32c_append(checksum, &txn_index::encode(txn))
        })
    }

    /// Adds a batch. `body` is everything after the header.
    pub fn push(&mut self, header: &BatchHeader, body: &[u8]) -> io::Result<()> {
        let bytes = HEADER_SIZE + body.len();
        if !self.has_room_for(header, MAX_BYTES) {
            return Err(io::Error::other("the cleaned segment would be too large for its index"));
        }
        self.write_back()?;
        self.builder.add(self.size, header);
        self.size += bytes as u64;
        self.next_offset = header.next_offset();
        if self.buffer.len() + bytes > self.room {
            self.write_out()?;
        }
        self.buffer.extend_from_slice(&header.to_bytes());
        // A batch that is larger than the buffer is written directly.
        if bytes > self.room {
            self.write_out()?;
            return write(&mut self.log, body);
        }
        self.buffer.extend_from_slice(body);
        Ok(())
    }

    pub fn push_aborted(&mut self, txn: AbortedTxn) {
        self.aborted.push(txn);
    }

    /// Keeps pace with the disk. Otherwise all other flushes would wait behind that of the whole segment.
    fn write_back(&mut self) -> io::Result<()> {
        let in_file = self.size - self.buffer.len() as u64;
        if in_file - self.written_back >= WRITEBACK_BYTES {
            system::finish_writeback(&self.log, self.written_back..in_file)?;
            self.written_back = in_file;
        }
        Ok(())
    }

    fn write_out(&mut self) -> io::Result<()> {
        if !self.buffer.is_empty() {
            write(&mut self.log, &self.buffer)?;
            self.buffer.clear();
        }
        Ok(())
    }

    /// Writes the indexes and flushes all files. `modified` is the modification time of the old segment, which
    /// retention may need.
    pub fn finish(&mut self, modified: SystemTime, pool: &Arc<FilePool>) -> io::Result<()> {
        self.write_out()?;
        self.builder.add_time();
        self.log.set_modified(modified)?;
        crash_point::reached();
        system::sync_all(&self.log)?;
        let segment = Segment::new(&self.folder, self.base_offset, self.size, pool);
        let offsets: Vec<_> = self
            .builder
            .offsets
            .iter()
            .map(|entry| segment.index.encode(*entry))
            .collect();
        let times: Vec<_> = self
            .builder
            .times
            .iter()
            .map(|entry| segment.time_index.encode(*entry))
            .collect();
        let aborted: Vec<_> = self.aborted.iter().map(txn_index::encode).collect();
        self.side_file(folder::INDEX, offsets.as_flattened())?;
        self.side_file(folder::TIME_INDEX, times.as_flattened())?;
        if !aborted.is_empty() {
            self.side_file(folder::TXN_INDEX, aborted.as_flattened())?;
        }
        Ok(())
    }

    fn side_file(&mut self, kind: &'static str, bytes: &[u8]) -> io::Result<()> {
        crash_point::before_opening()?;
        let mut file = create_file(&self.folder, self.base_offset, kind)?;
        self.kinds.push(kind);
        write(&mut file, bytes)?;
        crash_point::reached();
        system::sync_all(&file)
    }

    /// Renames the files to `.swap`. From now on a crash does not discard the segment.
    pub fn announce(&self) -> io::Result<()> {
        self.rename_all(folder::CLEANED, folder::SWAP)
    }

    /// Gives the files their final names. The old segments must have been renamed before.
    pub fn settle(self, pool: &Arc<FilePool>) -> io::Result<Segment> {
        self.rename_all(folder::SWAP, "")?;
        let mut segment = Segment::new(&self.folder, self.base_offset, self.size, pool);
        segment.is_successor = true;
        segment.index.file.adopt_count(self.builder.offsets.len());
        segment.time_index.file.adopt_count(self.builder.times.len());
        segment.txn_index.adopt_entries(&self.aborted);
        Ok(segment)
    }

    fn rename_all(&self, from: &str, to: &str) -> io::Result<()> {
        for kind in &self.kinds {
            crash_point::reached();
            std::fs::rename(self.path(kind, from), self.path(kind, to))?;
        }
        Ok(())
    }

    /// Removes the files, because the segment is not needed.
    pub fn discard(self) -> io::Result<()> {
        for kind in &self.kinds {
            self.folder
                .without_rename(|| remove_if_there(&self.path(kind, folder::CLEANED)))?;
        }
        Ok(())
    }

    fn path(&self, kind: &str, suffix: &str) -> PathBuf {
        with_suffix(&self.folder.file(self.base_offset, kind), suffix)
    }
}

fn create_file(folder: &Folder, base_offset: Offset, kind: &str) -> io::Result<File> {
    folder.without_rename(|| {
        let path = with_suffix(&folder.file(base_offset, kind), folder::CLEANED);
        crash_point::reached();
        File::create(path)
    })
}

fn write(file: &mut File, bytes: &[u8]) -> io::Result<()> {
    crash_point::reached_before_writing(|| (&*file).write_all(half(bytes)))?;
    file.write_all(bytes)
}
