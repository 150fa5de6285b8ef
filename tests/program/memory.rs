//! Tests `ottla --memory`: a broker that keeps its data only in memory and loses it when it stops.

use crate::support::waiting::Deadline;
use crate::support::{Broker, Start};
use std::path::{Path, PathBuf};
use std::time::Duration;

fn start() -> Broker {
    let start = Start::bare().set("listeners", "PLAINTEXT://127.0.0.1:0");
    start.set("log.dirs", "/nonexistent").argument("--memory").start()
}

/// The folder that contains the metadata log.
fn folder(broker: &Broker) -> PathBuf {
    let files = broker.open_files();
    let log = files
        .iter()
        .find(|file| file.to_string_lossy().contains("__cluster_metadata-0/"));
    let folder = log.and_then(|log| log.parent()?.parent()).expect("a log is open");
    folder.to_owned()
}

fn is_in_memory(path: &Path) -> bool {
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
    let mut mounts = mounts.lines().map(|mount| mount.split(' ').collect::<Vec<_>>());
    mounts.any(|mount| mount[2] == "tmpfs" && path.parent() == Some(Path::new(mount[1])))
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn an_in_memory_broker_uses_no_disk_and_deletes_its_data_when_it_stops() {
    let broker = start();
    let place = folder(&broker);
    assert!(is_in_memory(&place), "{}", place.display());
    let (stopped_well, said) = broker.stop();
    assert!(stopped_well, "{said}");
    assert!(!place.exists());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn a_new_in_memory_broker_deletes_the_data_of_a_killed_one() {
    let broker = start();
    let place = folder(&broker);
    broker.kill();
    let next = start();
    assert!(!place.exists());
    assert!(folder(&next).exists());
    next.stop();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn a_deleted_topic_gives_its_memory_back_at_once() {
    let broker = start();
    let place = folder(&broker);
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    assert_eq!(client.delete_topic("t").unwrap(), 0);
    let is_left = || {
        let mut entries = std::fs::read_dir(&place).unwrap().flatten();
        entries.any(|entry| entry.file_name().to_string_lossy().starts_with("t-0"))
    };
    // On a disk, deleted logs stay for a minute, which is twice as long.
    Deadline::after(Duration::from_secs(30)).wait_until(|| !is_left());
    broker.stop();
}
