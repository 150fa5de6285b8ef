//! Recognizes the message formats from before Kafka 0.11. Kafka still serves them, but here they would count as damage
//! and be cut off.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The first segment of a log in this log dir that begins with such a message. Other code reports files that cannot be
/// read.
pub fn find_in(dir: &Path) -> Option<PathBuf> {
    let has_records = |file: &PathBuf| {
        file.extension().is_some_and(|kind| kind == "log") && file.metadata().is_ok_and(|file| file.len() > 0)
    };
    let is_in_use = |folder: &PathBuf| folder.to_string_lossy().ends_with(|last: char| last.is_ascii_digit());
    let mut firsts = entries(dir)
        .filter(is_in_use)
        .filter_map(|folder| entries(&folder).filter(has_records).min());
    firsts.find(|file| begins_with_old_message(file).unwrap_or(false))
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
}

/// Such a message has an offset, a length, a CRC-32 of the rest, and the magic byte 0 or 1.
fn begins_with_old_message(path: &Path) -> io::Result<bool> {
    let mut file = File::open(path)?;
    let mut offset = [0; 8];
    let mut length = [0; 4];
    let mut crc = [0; 4];
    let mut magic = [0];
    for field in [&mut offset[..], &mut length, &mut crc, &mut magic] {
        file.read_exact(field)?;
    }
    if magic > [1] {
        return Ok(false);
    }
    let checked = u32::from_be_bytes(length).saturating_sub(4);
    let mut message = flate2::CrcReader::new(magic.chain(file).take(checked.into()));
    Ok(io::copy(&mut message, &mut io::sink())? > 0 && message.crc().sum() == u32::from_be_bytes(crc))
}
