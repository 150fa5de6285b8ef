//! Keeps some space allocated behind the end of the metadata log, in case another process fills the disk.
//!
//! The node then still follows the cluster, and can delete topics. The space is given back if a start, a stop or an
//! election needs it for other files. Errors are ignored, because the node works without all this.

use ottla_system as system;
use std::fs::File;
use std::path::Path;

/// Enough for some thousand changes of partitions.
const BYTES: u64 = 1 << 20;

/// Allocates the space, unless the disk is nearly full. `folder` is that of the metadata log.
pub fn allocate(folder: &Path) {
    if !is_less_free(folder, 2 * BYTES)
        && let Some((file, length)) = last_segment(folder)
    {
        let _ = system::allocate(&file, length, BYTES);
    }
}

/// Gives the space back if the disk is full. The log must not be written to meanwhile.
pub fn release_if_needed(folder: &Path) {
    if is_less_free(folder, BYTES)
        && let Some((file, length)) = last_segment(folder)
    {
        let _ = file.set_len(length);
    }
}

fn is_less_free(folder: &Path, bytes: u64) -> bool {
    system::disk_space(folder).is_ok_and(|(_, free)| free < bytes)
}

fn last_segment(folder: &Path) -> Option<(File, u64)> {
    let paths = std::fs::read_dir(folder).ok()?.flatten().map(|entry| entry.path());
    let segments = paths.filter(|path| path.extension().is_some_and(|kind| kind == "log"));
    let file = File::options().write(true).open(segments.max()?).ok()?;
    let length = file.metadata().ok()?.len();
    Some((file, length))
}
