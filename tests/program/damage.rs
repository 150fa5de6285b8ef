//! Damages the files of a stopped node. It must start, serve everything else, and have all acknowledged records, no
//! matter whether it was stopped cleanly or killed.

use crate::support::client::Client;
use crate::support::log::{batch, content, numbered, plain_batch, read_all};
use crate::support::random::Random;
use crate::support::waiting::Deadline;
use crate::support::{Broker, Start, TestFolder};
use bytes::Bytes;
use ottla_messages::writer::Records;
use ottla_records::batches;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const BATCHES: i64 = 12;
const TRIMMED_TO: i64 = 7;
const CORRUPT_MESSAGE: i16 = 2;

/// The data of a stopped node, and what it had acknowledged.
struct Base {
    case: &'static str,
    folder: TestFolder,
    /// The log start offset and all batches of each topic. Each batch has one record.
    topics: Vec<(&'static str, i64, Vec<Bytes>)>,
}

fn bases() -> [Base; 2] {
    [true, false].map(|clean| {
        let folder = TestFolder::make();
        let broker = Start::on(&folder.join("data")).start();
        let mut client = broker.client();
        let small = [("internal.segment.bytes", "700"), ("index.interval.bytes", "1")];
        let producer = client.init_producer().unwrap();
        let mut topics = Vec::new();
        for (name, start) in [("hurt", 0), ("trimmed", TRIMMED_TO), ("other", 0)] {
            client.create_ready_topic(name, 1, &small);
            let sent = (0..BATCHES).map(|at| batch(name, 1, 200, numbered(producer, at as i32)));
            let sent: Vec<Bytes> = sent.collect();
            for batch in &sent {
                client.append(name, 0, batch.clone());
            }
            if start > 0 {
                assert_eq!(client.delete_records(name, 0, start).unwrap(), Ok(start));
            }
            topics.push((name, start, sent));
        }
        if clean {
            assert!(broker.stop().0);
        } else {
            broker.kill();
        }
        let case = if clean { "after a clean stop" } else { "after kill -9" };
        Base { case, folder, topics }
    })
}

impl Base {
    fn copy(&self) -> TestFolder {
        let copy = TestFolder::make();
        let done = Command::new("cp")
            .arg("-a")
            .arg(self.folder.join("data"))
            .arg(copy.path())
            .status();
        assert!(done.is_ok_and(|status| status.success()));
        copy
    }

    /// Damages a copy and starts a broker on it.
    fn start(&self, case: &str, harm: impl FnOnce(&Path)) -> (TestFolder, Broker) {
        let copy = self.copy();
        let data = copy.join("data");
        harm(&data);
        let started = Start::on(&data).try_start();
        let broker = started.unwrap_or_else(|said| panic!("{case}, {}: no start: {said}", self.case));
        (copy, broker)
    }

    /// Checks that all records are there, that retries are detected, and that new records are accepted. Skips the
    /// topics in `hurt`.
    fn whole(&self, case: &str, client: &mut Client, hurt: &[&str]) {
        let case = format!("{case}, {}", self.case);
        client.await_leaders().expect(&case);
        for (name, start, sent) in self.topics.iter().filter(|(name, ..)| !hurt.contains(name)) {
            let read = read_all(client, name, 0).unwrap_or_else(|error| panic!("{case}: {error}"));
            assert_eq!((read.start, read.end), (*start, BATCHES), "{case}: {name}");
            let offsets: Vec<i64> = read.batches.iter().map(|batch| batch.base_offset).collect();
            assert_eq!(offsets, (*start..BATCHES).collect::<Vec<_>>(), "{case}: {name}");
            let contents = read.batches.iter().map(|batch| batch.content.clone());
            assert!(
                contents.eq(sent[*start as usize..].iter().map(content)),
                "{case}: {name}"
            );
            for at in (BATCHES - 5).max(*start)..BATCHES {
                let again = client.produce(name, 0, sent[at as usize].clone()).expect(&case);
                let answer = (again.error_code, again.base_offset);
                assert_eq!(answer, (0, at), "{case}: a retry into {name}");
            }
            let found = client
                .offset_for(name, 0, crate::support::log::FIRST_TIMESTAMP)
                .expect(&case);
            assert_eq!(found, (0, *start), "{case}: the first record by its time in {name}");
            let new = plain_batch("new", 1, 20);
            let answer = client.produce(name, 0, new).expect(&case);
            assert_eq!((answer.error_code, answer.base_offset), (0, BATCHES), "{case}: {name}");
        }
    }

    fn unharmed(&self, case: &str, harm: impl FnOnce(&Path)) {
        let (_copy, broker) = self.start(case, harm);
        let mut client = broker.client();
        self.whole(case, &mut client, &[]);
        stops(case, broker);
    }
}

fn stops(case: &str, broker: Broker) {
    let (clean, said) = broker.stop();
    assert!(clean && !said.contains("panicked"), "{case}: {said}");
}

type Harm = fn(&Path);

/// Kinds of damage to a file.
const HARMS: [(&str, Harm); 6] = [
    ("lost", |path| fs::remove_file(path).unwrap()),
    ("empty", |path| fs::write(path, "").unwrap()),
    ("noise", |path| fs::write(path, noise(999)).unwrap()),
    ("zeros", |path| fs::write(path, [0; 240]).unwrap()),
    ("longer", |path| {
        let bytes = [fs::read(path).unwrap(), noise(101)].concat();
        fs::write(path, bytes).unwrap();
    }),
    ("shorter", |path| {
        let mut bytes = fs::read(path).unwrap();
        bytes.truncate(bytes.len().saturating_sub(5));
        fs::write(path, bytes).unwrap();
    }),
];

fn noise(count: usize) -> Vec<u8> {
    Random::seeded(count as u64).bytes(count)
}

/// Files in a folder with this file name extension.
fn files(folder: &Path, ending: &str) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(folder) else {
        return Vec::new();
    };
    let paths = entries.map(|entry| entry.unwrap().path());
    let mut found: Vec<PathBuf> = paths
        .filter(|path| path.is_file() && path.to_string_lossy().ends_with(ending))
        .collect();
    found.sort();
    found
}

#[test]
fn damaged_partition_files_other_than_the_log_cause_no_data_loss() {
    for base in bases() {
        for ending in [
            ".index",
            ".timeindex",
            ".txnindex",
            ".snapshot",
            "leader-epoch-checkpoint",
            "partition.metadata",
        ] {
            for (what, harm) in HARMS {
                let case = format!("{ending} {what}");
                base.unharmed(&case, |data| {
                    files(&data.join("hurt-0"), ending).iter().for_each(|path| harm(path))
                });
            }
        }
        base.unharmed("all side files lost", |data| {
            for path in files(&data.join("hurt-0"), "") {
                if !path.to_string_lossy().ends_with(".log") {
                    fs::remove_file(path).unwrap();
                }
            }
        });
    }
}

#[test]
fn damaged_checkpoint_files_of_a_log_dir_cause_no_data_loss() {
    for base in bases() {
        for name in [
            "recovery-point-offset-checkpoint",
            "replication-offset-checkpoint",
            "log-start-offset-checkpoint",
            "cleaner-offset-checkpoint",
            ".kafka_cleanshutdown",
            ".lock",
            "bootstrap.checkpoint",
        ] {
            for (what, harm) in HARMS {
                base.unharmed(&format!("{name} {what}"), |data| {
                    let path = data.join(name);
                    if !path.exists() {
                        fs::write(&path, "").unwrap();
                    }
                    harm(&path);
                });
            }
        }
        base.unharmed("all checkpoints lost", |data| {
            files(data, "-checkpoint")
                .iter()
                .for_each(|path| fs::remove_file(path).unwrap());
        });
    }
}

#[test]
fn damaged_metadata_files_other_than_the_log_cause_no_data_loss() {
    for base in bases() {
        for ending in [
            ".index",
            ".timeindex",
            ".snapshot",
            "leader-epoch-checkpoint",
            "partition.metadata",
            "quorum-state",
            ".checkpoint",
        ] {
            for (what, harm) in HARMS {
                let case = format!("metadata log: {ending} {what}");
                base.unharmed(&case, |data| {
                    for path in files(&data.join("__cluster_metadata-0"), ending) {
                        // Snapshots are read-only.
                        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
                        harm(&path);
                    }
                });
            }
        }
    }
}

#[test]
fn the_log_start_offset_checkpoint_is_current_after_a_crash() {
    let [_, killed] = bases();
    let starts = fs::read_to_string(killed.folder.join("data/log-start-offset-checkpoint")).unwrap();
    assert!(
        starts.lines().any(|line| line == format!("trimmed 0 {TRIMMED_TO}")),
        "{starts}"
    );
}

#[test]
fn the_recovery_point_advances_past_full_segments() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let mut client = broker.client();
    let small = [("internal.segment.bytes", "700")];
    client.create_ready_topic("full", 1, &small);
    for _ in 0..BATCHES {
        let sent = plain_batch("full", 1, 200);
        client.append("full", 0, sent);
    }
    let logs = files(&folder.join("data/full-0"), ".log");
    let active = logs.last().unwrap().file_stem().unwrap().to_string_lossy().into_owned();
    let active: i64 = active.parse().unwrap();
    assert!(active > 0, "several segments");
    let flushed = || {
        let points = fs::read_to_string(folder.join("data/recovery-point-offset-checkpoint")).unwrap_or_default();
        points.lines().any(|line| line == format!("full 0 {active}"))
    };
    Deadline::after(Duration::from_secs(30)).wait_until(flushed);
    broker.kill();
}

#[test]
fn unknown_files_and_folders_in_a_log_dir_are_ignored() {
    let rows: [(&str, &[u8], bool); 12] = [
        ("a folder of the file system", b"lost+found", true),
        ("a folder without a number", b"folder", true),
        ("a negative partition", b"hurt--1", true),
        ("a partition beyond all numbers", b"hurt-99999999999", true),
        ("a name that is no text", b"\xff\xfe-0", true),
        ("a partition of a topic that nobody knows", b"ghost-0", true),
        ("a file with the name of a partition", b"hurt-7", false),
        ("somebody's file", b"hello.log", false),
        ("a hidden file", b".DS_Store", false),
        ("half a checkpoint", b"replication-offset-checkpoint.tmp", false),
        ("a strange file in a partition", b"hurt-0/hello.log", false),
        (
            "a strange folder in a partition",
            b"hurt-0/00000000000000000003.log.d",
            true,
        ),
    ];
    for base in bases() {
        for (case, name, folder) in rows {
            base.unharmed(case, |data| {
                let path = data.join(OsStr::from_bytes(name));
                if folder {
                    fs::create_dir(path).unwrap();
                } else {
                    fs::write(path, noise(300)).unwrap();
                }
            });
        }
    }
}

#[test]
fn a_flipped_bit_makes_only_its_own_batch_unreadable() {
    for base in bases() {
        for at in [0, 4, 10] {
            let case = format!("a flipped bit in the batch at {at}");
            let (_copy, broker) = base.start(&case, |data| flip(&data.join("hurt-0"), at));
            let mut client = broker.client();
            base.whole(&case, &mut client, &["hurt"]);
            let case = format!("{case}, {}", base.case);
            for wanted in (0..BATCHES).filter(|wanted| *wanted != at) {
                let found = first_at(&mut client, wanted);
                assert_eq!(found, Ok(Some(wanted)), "{case}: {wanted} is served");
            }
            match first_at(&mut client, at) {
                // If the broker returns the damaged batch, the consumer finds the wrong checksum.
                Err(CORRUPT_MESSAGE) | Ok(None) => {}
                other => panic!("{case}: {other:?}"),
            }
            stops(&case, broker);
        }
    }
}

/// Flips a bit in the value of the record at an offset.
fn flip(folder: &Path, at: i64) {
    let logs = files(folder, ".log");
    let base = |path: &PathBuf| path.file_stem().unwrap().to_string_lossy().parse::<i64>().unwrap();
    let path = logs.iter().rev().find(|path| base(path) <= at).unwrap();
    let mut bytes = fs::read(path).unwrap();
    let mut position = 0;
    for batch in batches(&bytes.clone()) {
        if batch.header.base_offset == at {
            bytes[position + 150] ^= 4;
        }
        position += batch.size();
    }
    fs::write(path, bytes).unwrap();
}

/// The offset of the first valid batch in a Fetch response, or the error code.
fn first_at(client: &mut Client, wanted: i64) -> Result<Option<i64>, i16> {
    let data = client.fetch("hurt", 0, wanted).unwrap();
    let Some(Records::Bytes(bytes)) = data.records.filter(|_| data.error_code == 0) else {
        return Err(data.error_code);
    };
    let first = batches(&bytes).next();
    Ok(first
        .filter(|batch| batch.is_intact())
        .map(|batch| batch.header.base_offset))
}

#[test]
fn a_partition_with_garbage_in_all_files_does_not_affect_others() {
    for base in bases() {
        let case = "a partition full of noise";
        let (_copy, broker) = base.start(case, |data| {
            files(&data.join("hurt-0"), "")
                .iter()
                .for_each(|path| fs::write(path, noise(500)).unwrap());
        });
        let mut client = broker.client();
        client
            .metadata_when(|metadata| {
                let led = metadata
                    .topics
                    .iter()
                    .filter(|topic| topic.partitions[0].leader_id == 1);
                led.count() >= 2
            })
            .unwrap();
        for (name, start, _) in base.topics.iter().filter(|(name, ..)| *name != "hurt") {
            let read = read_all(&mut client, name, 0).unwrap();
            assert_eq!(
                (read.start, read.end),
                (*start, BATCHES),
                "{case}, {}: {name}",
                base.case
            );
        }
        stops(case, broker);
    }
}

#[test]
fn a_log_dir_with_garbage_in_all_files_does_not_affect_the_other() {
    let folder = TestFolder::make();
    let (one, two) = (folder.join("one"), folder.join("two"));
    let dirs = format!("{},{}", one.display(), two.display());
    let start = || Start::on(&one).set("log.dirs", &dirs).start();
    let broker = start();
    let mut client = broker.client();
    client.create_ready_topic("spread", 4, &[]);
    for partition in 0..4 {
        let sent = plain_batch("spread", 3, 50);
        client.append("spread", partition, sent);
    }
    assert!(broker.stop().0);
    for path in files(&two, "") {
        fs::write(path, noise(400)).unwrap();
    }
    for entry in fs::read_dir(&two).unwrap() {
        let inner = entry.unwrap().path();
        files(&inner, "")
            .iter()
            .for_each(|path| fs::write(path, noise(400)).unwrap());
    }
    let broker = start();
    let mut client = broker.client();
    let metadata = client.metadata_when(|metadata| {
        let led = metadata.topics[0]
            .partitions
            .iter()
            .filter(|partition| partition.leader_id == 1);
        led.count() == 2
    });
    for partition in metadata.unwrap().topics[0]
        .partitions
        .iter()
        .filter(|partition| partition.leader_id == 1)
    {
        let index = partition.partition_index;
        let read = read_all(&mut client, "spread", index).unwrap();
        assert_eq!((read.start, read.end), (0, 3), "{index}");
    }
    let (_, said) = broker.stop();
    assert!(
        said.contains(&two.display().to_string()) && !said.contains("panicked"),
        "{said}"
    );
}

#[test]
fn a_node_with_a_destroyed_metadata_log_does_not_start_and_keeps_its_partitions() {
    for base in bases() {
        for (what, harm) in HARMS.into_iter().take(4) {
            let case = format!("a metadata log {what}, {}", base.case);
            let copy = base.copy();
            let data = copy.join("data");
            files(&data.join("__cluster_metadata-0"), ".log")
                .iter()
                .for_each(|path| harm(path));
            for _ in 0..2 {
                let said = Start::on(&data)
                    .try_start()
                    .err()
                    .unwrap_or_else(|| panic!("{case}: it starts"));
                let lines: Vec<&str> = said.lines().filter(|line| line.starts_with("ottla: ")).collect();
                assert!(
                    lines.len() == 1 && lines[0].contains("the metadata log in"),
                    "{case}: {said}"
                );
                assert!(data.join("hurt-0").exists(), "{case}: no partition is set aside");
            }
        }
    }
}

#[test]
fn a_flipped_bit_in_the_metadata_log_never_causes_wrong_metadata() {
    for base in bases() {
        for part in 1..8 {
            let case = format!("a flipped bit after {part} eighths, {}", base.case);
            let copy = base.copy();
            let data = copy.join("data");
            for path in files(&data.join("__cluster_metadata-0"), ".log") {
                let mut bytes = fs::read(&path).unwrap();
                // A damaged last batch looks like an incomplete write after a crash, so this test does not damage it.
                let last = batches(&bytes).last().map_or(0, |batch| batch.size());
                let at = (bytes.len() - last) * part / 8;
                bytes[at] ^= 1;
                fs::write(path, bytes).unwrap();
            }
            match Start::on(&data).try_start() {
                Ok(broker) => {
                    let mut client = broker.client();
                    base.whole(&case, &mut client, &[]);
                    stops(&case, broker);
                }
                Err(said) => assert!(
                    said.contains("metadata log") && said.contains("from a backup") && !said.contains("panicked"),
                    "{case}: {said}"
                ),
            }
            assert!(data.join("hurt-0").exists(), "{case}: no partition is set aside");
        }
    }
}
