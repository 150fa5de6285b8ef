//! `.txnindex` files: the aborted transactions of a segment, sorted by the offset of their markers.
//!
//! A fetch with `read_committed` returns the entries that overlap its records, so that the consumer can skip them. A
//! transaction is listed in the segment that has its marker, which may be a later one than that of its records.

use crate::storage::entry_file::EntryFile;
use crate::storage::file_pool::FilePool;
use crate::storage::folder::{Folder, TXN_INDEX};
use ottla_base::locks::atomic::{AtomicU32, Ordering};
use ottla_base::types::{Offset, ProducerId, part};
use std::io;
use std::sync::Arc;

/// A version in 2 bytes, and four numbers of 8 bytes each.
pub const ENTRY: usize = 34;

/// An aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTxn {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// Offset of the ABORT marker.
    pub last_offset: Offset,
    /// Last stable offset right after the marker was written.
    /// All transactions that began before it had ended by then, so a search can stop here.
    pub last_stable_offset: Offset,
}

/// The transaction index of a segment.
pub struct TxnIndex {
    pub file: EntryFile<ENTRY>,
    /// The checksum of all entries as they were written. Damage to the file does not change it.
    checksum: AtomicU32,
}

impl TxnIndex {
    pub fn new(folder: &Arc<Folder>, base_offset: Offset, pool: &Arc<FilePool>) -> TxnIndex {
        TxnIndex {
            file: EntryFile::new(folder, base_offset, TXN_INDEX, pool),
            checksum: AtomicU32::new(0),
        }
    }

    pub fn push(&self, aborted: &AbortedTxn) -> io::Result<()> {
        let entry = encode(aborted);
        self.file.push(&entry, None)?;
        self.checksum
            .store(crc32c::crc32c_append(self.checksum(), &entry), Ordering::Release);
        Ok(())
    }

    pub fn checksum(&self) -> u32 {
        self.checksum.load(Ordering::Acquire)
    }

    /// Uses an existing file of `length` bytes. Returns `false` if one of its entries is incomplete or invalid.
    pub fn adopt(&self, length: u64) -> io::Result<bool> {
        if !self.file.adopt(length) {
            return Ok(false);
        }
        let (checksum, is_valid) = self.read_checksum()?;
        self.checksum.store(checksum, Ordering::Release);
        Ok(is_valid)
    }

    /// Uses a file that was just written with these entries.
    pub fn adopt_entries(&self, aborted: &[AbortedTxn]) {
        self.file.adopt_count(aborted.len());
        let checksum = aborted
            .iter()
            .fold(0, |checksum, txn| crc32c::crc32c_append(checksum, &encode(txn)));
        self.checksum.store(checksum, Ordering::Release);
    }

    /// The checksum of the file, and whether all its entries are valid.
    fn read_checksum(&self) -> io::Result<(u32, bool)> {
        let (mut checksum, mut valid) = (0, 0);
        self.file.walk(0, |entry| {
            checksum = crc32c::crc32c_append(checksum, entry);
            valid += u32::from(decode(entry).is_some());
            true
        })?;
        Ok((checksum, valid == self.file.count()))
    }

    /// Replaces all entries. Without any, the file is removed.
    pub fn rewrite(&self, aborted: &[AbortedTxn]) -> io::Result<()> {
        if aborted.is_empty() {
            self.file.clear()?;
        } else {
            self.file.rewrite(&Vec::from_iter(aborted.iter().map(encode)))?;
        }
        self.adopt_entries(aborted);
        Ok(())
    }

    /// Removes transactions whose marker is at `offset` or later. Damaged entries stay, so that readers notice them.
    pub fn truncate(&self, offset: Offset) -> io::Result<()> {
        let kept = self
            .file
            .last_where(|entry| decode(entry).is_none_or(|txn| txn.last_offset < offset))?;
        let count = kept.map_or(0, |(index, _)| index + 1);
        if count == self.file.count() {
            return Ok(());
        }
        let was_intact = self.read_checksum()?.0 == self.checksum();
        self.file.truncate(count)?;
        // A damaged file keeps a checksum that does not fit it, so that the next start rebuilds it.
        if was_intact {
            self.checksum.store(self.read_checksum()?.0, Ordering::Release);
        }
        Ok(())
    }

    /// Adds the transactions that overlap `from..until` to `found`. Returns `true` if later segments cannot contain any
    /// more of them. Fails with `InvalidData` if an entry is damaged or missing.
    pub fn collect(&self, from: Offset, until: Offset, found: &mut Vec<AbortedTxn>) -> io::Result<bool> {
        // The entries are sorted by the offset of their markers, so earlier ones can be skipped.
        let over = self
            .file
            .last_where(|entry| decode(entry).is_some_and(|txn| txn.last_offset < from))?;
        let (mut next, count) = (over.map_or(0, |(index, _)| index + 1), self.file.count());
        let mut is_last = false;
        self.file.walk(next, |entry| {
            let Some(txn) = decode(entry) else { return false };
            next += 1;
            if txn.last_offset >= from && txn.first_offset < until {
                found.push(txn);
            }
            is_last = txn.last_stable_offset >= until;
            !is_last
        })?;
        // A truncation may have removed entries meanwhile.
        if !is_last && next < count.min(self.file.count()) {
            let message = format!("entry {next} of {} is damaged", self.file.path().display());
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        Ok(is_last)
    }
}

pub fn encode(txn: &AbortedTxn) -> [u8; ENTRY] {
    let mut bytes = [0; ENTRY];
    bytes[2..10].copy_from_slice(&txn.producer_id.to_be_bytes());
    bytes[10..18].copy_from_slice(&txn.first_offset.to_be_bytes());
    bytes[18..26].copy_from_slice(&txn.last_offset.to_be_bytes());
    bytes[26..34].copy_from_slice(&txn.last_stable_offset.to_be_bytes());
    bytes
}

pub(crate) fn decode(bytes: &[u8; ENTRY]) -> Option<AbortedTxn> {
    let number = |at: usize| i64::from_be_bytes(part(bytes, at));
    let txn = AbortedTxn {
        producer_id: number(2),
        first_offset: number(10),
        last_offset: number(18),
        last_stable_offset: number(26),
    };
    let sound = bytes[..2] == [0, 0] && txn.first_offset >= 0 && txn.first_offset < txn.last_offset;
    sound.then_some(txn)
}
