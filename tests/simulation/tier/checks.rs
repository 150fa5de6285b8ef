//! Checks that tiered storage comes to rest after the faults: all records are copied and gone from the disks, and the
//! store has the objects of the live segments and no others.

use crate::client::Client;
use crate::cluster::brokers;
use crate::history::History;
use crate::readers::{Source, earliest, fetch};
use crate::tier::TOPICS;
use crate::tier::store::{FOLLOWER_STARTS, OBJECTS, READS};
use crate::topics::{Keeping, Partition};
use crate::{log_dirs, replicas};
use ottla_messages::writer::Records;
use ottla_records::batch::batches;
use ottla_system as system;
use ottla_system::simulated::hosts::HostId;
use ottla_tier::catalog::{Catalog, Listed};
use ottla_tier::records::{self, State};
use ottla_types::topics::REMOTE_LOG_METADATA;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::{sleep, timeout};

/// Includes the retention of `BRIEF`, and the 20 task intervals for which an unfinished copy stays.
const TIMEOUT: Duration = Duration::from_secs(40);
/// What each run counts, to show that it has used the tier.
pub const COUNTED: [&str; 2] = ["remote reads", "followers started from the tier"];

pub fn describe_counts([reads, starts]: [u64; 2]) -> String {
    format!(", {reads} {}, {starts} {}", COUNTED[0], COUNTED[1])
}

pub fn counts() -> [u64; 2] {
    [&READS, &FOLLOWER_STARTS].map(|count| count.load(Ordering::Relaxed))
}

/// Call this when nothing fails or writes any more.
pub async fn await_rest(history: &History) {
    let mut problem = "its metadata cannot be read".to_owned();
    let waiting = async {
        while let Err(found) = check().await {
            problem = found;
            sleep(Duration::from_secs(2)).await;
        }
    };
    if timeout(TIMEOUT, waiting).await.is_err() {
        history.wrong(format_args!("tiered storage does not come to rest: {problem}"));
    }
}

async fn check() -> Result<(), String> {
    let partitions = Vec::from_iter(TOPICS.into_iter().flat_map(|topic| topic.all_partitions()));
    partitions.iter().copied().try_for_each(check_disks)?;
    let listed = segments().await;
    let mut ids = BTreeMap::new();
    for name in BTreeSet::from_iter(listed.iter().map(|one| &one.segment.topic)) {
        let metadata = Client::new("judge", name).metadata().await;
        ids.insert(name, metadata.ok().and_then(|mut all| Some(all.topics.pop()?.topic_id)));
    }
    let mut keys = OBJECTS.keys();
    for Listed { segment, state } in &listed {
        let id = segment.id.to_string();
        let objects = keys.extract_if(.., |key| key.contains(&id)).count();
        if ids[&segment.topic] != Some(segment.topic_id) {
            return Err(format!("{segment} belongs to a deleted topic"));
        }
        // The numbers of the two layouts.
        if *state != State::Copied || ![3, 5 + usize::from(segment.may_have_aborted)].contains(&objects) {
            return Err(format!("{segment} is {state:?}, and has {objects} objects"));
        }
    }
    if !keys.is_empty() {
        return Err(format!("{keys:?} belong to no segment"));
    }
    for partition in partitions {
        check_copies(partition, &listed).await?;
    }
    Ok(())
}

/// Retention judges a segment that was once damaged by the time of its file. That is a real time, far in the simulated
/// future.
pub fn date_segments() {
    let now = UNIX_EPOCH + Duration::from_millis(system::date() as u64);
    for partition in TOPICS.into_iter().flat_map(|topic| topic.all_partitions()) {
        for path in brokers().iter().flat_map(|node| segment_files(*node, partition)) {
            File::open(path).unwrap().set_modified(now).unwrap();
        }
    }
}

fn segment_files(node: HostId, partition: Partition) -> Vec<PathBuf> {
    let folders = log_dirs::folders_of(node, &partition.to_string());
    let paths = folders
        .iter()
        .flat_map(std::fs::read_dir)
        .flatten()
        .flatten()
        .map(|file| file.path());
    paths.filter(|path| path.extension() == Some("log".as_ref())).collect()
}

fn check_disks(partition: Partition) -> Result<(), String> {
    for node in brokers() {
        if segment_files(*node, partition)
            .iter()
            .any(|path| path.metadata().is_ok_and(|found| found.len() > 0))
        {
            return Err(format!("{node} still has records of {partition}"));
        }
    }
    Ok(())
}

/// The copies must reach from the start of the log to its end.
async fn check_copies(partition: Partition, listed: &[Listed]) -> Result<(), String> {
    let start = earliest(&mut Client::new("judge", partition.topic.name), partition).await;
    let mut segments = Vec::from_iter(listed.iter().map(|one| &one.segment));
    segments.retain(|segment| segment.topic == partition.topic.name && segment.partition == partition.index);
    segments.sort_by_key(|segment| segment.start);
    let mut next = start;
    for segment in segments {
        if segment.end <= start || matches!(partition.topic.keeping, Keeping::For(_)) {
            return Err(format!("{segment} has not expired"));
        }
        if segment.start <= next {
            next = next.max(segment.end);
        }
    }
    let ends = brokers()
        .iter()
        .filter_map(|node| replicas::end_of(*node, &partition.to_string()));
    match ends.max() {
        Some(end) if end == next => Ok(()),
        end => Err(format!("{partition} ends at {end:?}, but its copies at {next}")),
    }
}

/// All segments that `__remote_log_metadata` lists.
async fn segments() -> Vec<Listed> {
    let name = REMOTE_LOG_METADATA;
    let mut catalog = Catalog::default();
    let mut client = Client::new("judge", name);
    for index in 0..2 {
        let (mut next, mut end) = (0, 1);
        while next < end {
            let fetched = fetch(&mut client, &Source { name, id: None, index }, next).await;
            let Some(data) = fetched.ok().filter(|data| data.error_code == 0) else {
                continue;
            };
            end = data.high_watermark;
            let Some(Records::Bytes(bytes)) = data.records else {
                continue;
            };
            for batch in batches(&bytes).take_while(|batch| batch.is_intact()) {
                next = batch.header.next_offset();
                let read = batch.for_each_record(1 << 20, |record| {
                    catalog.apply(record.value.and_then(records::decode).expect("a record of a broker"));
                    true
                });
                read.expect("an intact batch");
            }
        }
    }
    catalog.keys().flat_map(|key| catalog.segments(key)).cloned().collect()
}
