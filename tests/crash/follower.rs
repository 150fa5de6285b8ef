//! Kills a broker whose controller runs in another process. Wherever the broker is killed, its copy of the metadata log
//! must continue exactly as the controller wrote it.

use crate::Death;
use crate::Pace;
use crate::copy;
use crate::each_death;
use crate::one_life;
use crate::script;
use crate::script::Model;
use crate::support::roles::CLUSTER;
use crate::support::{Start, TestFolder, roles};
use crate::with_chores;
use ottla_records::batch::batches;
use std::collections::BTreeMap;
use std::path::Path;

/// Runs several clusters in parallel, because most of the time is spent waiting until the controller notices that a
/// broker was killed.
const TOGETHER: Pace = Pace { stride: 23, at_once: 6 };
const METADATA: &str = "__cluster_metadata-0";

#[test]
fn a_broker_with_a_remote_controller_recovers_from_a_crash_at_any_point() {
    let formatted = TestFolder::make();
    roles::format(formatted.path(), 100, CLUSTER, &["controller"]);
    roles::format(formatted.path(), 1, CLUSTER, &["one", "two"]);
    let steps = script::first();
    each_death("under a controller", TOGETHER, |death| {
        let folder = TestFolder::make();
        let here = folder.join("cluster");
        copy(formatted.path(), &here);
        let leader = controller(&here).start();
        let start = |death| broker(&here, leader.port, death).try_start();
        let died = one_life(&start, Model::of(&here), &steps, death)?;
        same_log(&here)?;
        Ok(died)
    });
}

fn controller(folder: &Path) -> Start {
    // Makes snapshots early. The controller keeps everything that it ever wrote.
    roles::controller(folder)
        .set("metadata.log.max.record.bytes.between.snapshots", "1000")
        .set("broker.session.timeout.ms", "2000")
}

fn broker(folder: &Path, controller: u16, death: Option<Death>) -> Start {
    roles::broker(with_chores(Start::on(folder), folder, death), 1, controller)
        .set("broker.heartbeat.interval.ms", "200")
}

/// Compares the broker's copy of the metadata log with the controller's, batch by batch.
fn same_log(folder: &Path) -> Result<(), String> {
    let written = log_of(&folder.join("controller"));
    let kept = log_of(&folder.join("one"));
    let wrong = kept.iter().find(|(offset, batch)| written.get(offset) != Some(batch));
    match wrong {
        Some((offset, _)) => Err(format!("the controller did not write the metadata at {offset}")),
        None if kept.is_empty() => Err("the broker keeps no metadata".into()),
        None => Ok(()),
    }
}

/// Leader epoch and checksum of each batch, by base offset.
fn log_of(dir: &Path) -> BTreeMap<i64, (i32, u32)> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir.join(METADATA)).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "log") {
            let bytes = std::fs::read(path).unwrap();
            let headers = batches(&bytes).map(|batch| batch.header);
            found.extend(headers.map(|header| (header.base_offset, (header.leader_epoch, header.crc))));
        }
    }
    found
}
