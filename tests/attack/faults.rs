//! Simulates faults of the machine: the wall clock jumps, or the disk is slow or fails. The broker loads the library
//! `faults.c` for that.

use crate::support::Start;
use crate::support::waiting::wait_until;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

/// Faults of one process, which is started with `under`. It starts without any.
pub struct Faults {
    path: PathBuf,
    file: File,
}

/// Offset of each fault in the file that the library reads.
const CLOCK: u64 = 0;
const SYNC_ERROR: u64 = 8;
const SYNC_DELAY: u64 = 16;
const READ_DELAY: u64 = 24;
const SYNCS: u64 = 32;
const READS: u64 = 40;
const RENAME_ERROR: u64 = 48;
const PATH: u64 = 56;
const WRITES_STALL: u64 = 264;
const STALLED: u64 = 272;
const SIZE: u64 = 296;
const IO_ERROR: i64 = 5;

impl Faults {
    /// `folder` must be one that the process does not write to.
    pub fn new(folder: &Path) -> Faults {
        let path = folder.join("faults");
        let file = File::options()
            .create(true)
            .truncate(true)
            .read(true)
            .write(true)
            .open(&path)
            .unwrap();
        file.set_len(SIZE).unwrap();
        Faults { path, file }
    }

    /// Makes a process subject to these faults.
    pub fn under(&self, start: Start) -> Start {
        self.variables()
            .iter()
            .fold(start, |start, (name, value)| start.environment(name, value))
    }

    pub fn variables(&self) -> [(&'static str, String); 2] {
        [("LD_PRELOAD", library()), ("OTTLA_FAULTS", &self.path)].map(|(name, path)| (name, path.display().to_string()))
    }

    /// Shifts the wall clock by this time.
    pub fn clock_is_off_by_ms(&self, ms: i64) {
        self.set(CLOCK, ms);
    }

    /// Makes syncs (`fsync`) fail or work again.
    pub fn syncs_fail(&self, fail: bool) {
        self.set(SYNC_ERROR, if fail { IO_ERROR } else { 0 });
    }

    pub fn renames_fail(&self) {
        self.set(RENAME_ERROR, IO_ERROR);
    }

    pub fn syncs_take(&self, time: Duration) {
        self.set(SYNC_DELAY, time.as_millis() as i64);
    }

    pub fn reads_take(&self, time: Duration) {
        self.set(READ_DELAY, time.as_millis() as i64);
    }

    /// Makes writes and syncs wait, or lets them go on. Appends are affected only with `OTTLA_PORTABLE_IO=1`.
    pub fn writes_stall(&self, stall: bool) {
        self.set(WRITES_STALL, stall.into());
    }

    /// Number of writes and syncs that had to wait so far.
    pub fn stalled(&self) -> i64 {
        self.get(STALLED)
    }

    /// Limits disk faults to files whose path contains this text.
    pub fn only_in(&self, part: &str) {
        let mut path = [0; (WRITES_STALL - PATH) as usize];
        path[..part.len()].copy_from_slice(part.as_bytes());
        self.file.write_all_at(&path, PATH).unwrap();
    }

    /// Number of syncs that were affected so far. A slow one counts when it begins.
    pub fn syncs(&self) -> i64 {
        self.get(SYNCS)
    }

    /// Waits until the first affected sync has begun.
    pub fn await_sync(&self) {
        wait_until(|| self.syncs() > 0);
    }

    pub fn reads(&self) -> i64 {
        self.get(READS)
    }

    fn set(&self, at: u64, value: i64) {
        self.file.write_all_at(&value.to_ne_bytes(), at).unwrap();
    }

    fn get(&self, at: u64) -> i64 {
        let mut value = [0; 8];
        self.file.read_exact_at(&mut value, at).unwrap();
        i64::from_ne_bytes(value)
    }
}

/// Compiles the library once per test run.
fn library() -> &'static Path {
    static LIBRARY: OnceLock<PathBuf> = OnceLock::new();
    LIBRARY.get_or_init(|| {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/attack/faults.c");
        let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("faults-{}.so", std::process::id()));
        let mut compiler = Command::new("cc");
        compiler
            .args(["-shared", "-fPIC", "-O1", "-o"])
            .arg(&target)
            .arg(source);
        assert!(compiler.arg("-ldl").status().unwrap().success(), "faults.c is compiled");
        target
    })
}
