//! Races work on a log against changes of its folder and of its log dirs.

use crate::readers::{Free, LIMITS};
use crate::scene::{NOW, Scene, TOPIC_ID};
use ottla_disk::log::{AppendOptions, Choice, FilePool, Log, LogDirs, LogSettings};
use ottla_records::compress::Compression;
use ottla_records::{BatchBuilder, BatchSpec};
use ottla_types::Uuid;
use shuttle::rand::Rng;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

/// Two log dirs. The first one has a compacted log with a few segments.
fn log_dirs(scene: &Scene) -> (Arc<LogDirs>, Arc<Log>) {
    let paths = ["one", "two"].map(|name| scene.folder.join(name));
    let names = AtomicU8::new(1);
    let random = Box::new(move || [names.fetch_add(1, Ordering::Relaxed); 16]);
    let dirs = LogDirs::lock(&paths, FilePool::new(100), random).expect("two log dirs");
    let log = create(&dirs, 0, TOPIC_ID);
    for _ in 0..2 {
        let mut batch = BatchBuilder::new(BatchSpec::default());
        batch.push(NOW, Some(b"key"), Some(b"value"), &[]);
        let appended = log.append(&batch.finish(Compression::NONE), &AppendOptions::client(0), NOW);
        appended.expect("a log that works");
        log.roll(NOW).expect("a log that works");
    }
    log.advance_high_watermark(log.end_offset());
    (Arc::new(dirs), log)
}

fn create(dirs: &LogDirs, partition: i32, topic_id: Uuid) -> Arc<Log> {
    let mut settings = LogSettings::default();
    settings.batches.compacted = true;
    let log = dirs.get_or_create(("t", partition), topic_id, Choice::FewestLogs, Arc::new(settings), NOW);
    log.expect("a new log")
}

fn files_of(log: &Log) -> BTreeSet<OsString> {
    let files = std::fs::read_dir(log.path()).expect("a folder");
    files.map(|file| file.expect("a file").file_name()).collect()
}

/// Delays a short action, which would otherwise only meet the beginning of a long one.
fn skip_turns(max: u32) {
    for _ in 0..shuttle::rand::thread_rng().gen_range(0..max) {
        shuttle::thread::yield_now();
    }
}

/// A topic is deleted and created again while its log is flushed and compacted. No file of that work may end up in the
/// new folder.
pub fn create_again(scene: &Scene) {
    let (dirs, old) = log_dirs(scene);
    let dirty = dirs.grab_dirtiest(&dirs.cleanable(NOW), NOW).expect("a dirty log");
    let folder = old.path();
    // The round may fail, because its log is deleted.
    let cleaner = shuttle::thread::spawn(move || drop(dirty.clean(&LIMITS, &Free, NOW)));
    skip_turns(200);
    dirs.delete("t", 0, NOW).expect("a log dir that works");
    let new = create(&dirs, 0, Uuid([8; 16]));
    cleaner.join().expect("the cleaner ends");
    assert_eq!(new.path(), folder);
    assert_eq!(files_of(&new), files_of(&create(&dirs, 1, TOPIC_ID)));
}

/// The target of a move fails while the move begins. The log must not end up there.
pub fn fail_a_target(scene: &Scene) {
    let (dirs, _log) = log_dirs(scene);
    let target = dirs.dirs()[1].clone();
    let mover = {
        let dirs = dirs.clone();
        let path = target.path().to_owned();
        // The request may be refused.
        shuttle::thread::spawn(move || drop(dirs.begin_move(("t", 0), &path, NOW)))
    };
    skip_turns(20);
    dirs.fail(&target);
    mover.join().expect("the request ends");
    assert!(!dirs.is_moving(), "the log moves to a log dir that is offline");
}

/// Two logs cannot be created because their names are taken, while the periodic probe runs. The log dir must stay
/// online.
pub fn probe_at_once(scene: &Scene) {
    let path = scene.folder.join("one");
    let dirs = LogDirs::lock(std::slice::from_ref(&path), FilePool::new(100), Box::new(|| [1; 16]));
    let dirs = Arc::new(dirs.expect("a log dir"));
    let creators = [0, 1].map(|partition| {
        std::fs::write(path.join(format!("t-{partition}")), "").expect("a file");
        let dirs = dirs.clone();
        let create = move || dirs.get_or_create(("t", partition), TOPIC_ID, Choice::FewestLogs, Arc::default(), NOW);
        shuttle::thread::spawn(move || assert!(create().is_err()))
    });
    skip_turns(20);
    dirs.probe(&dirs.dirs()[0]);
    for creator in creators {
        creator.join().expect("the creation ends");
    }
    assert!(dirs.dirs()[0].is_online(), "a healthy log dir is offline");
}
