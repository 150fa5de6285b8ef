//! Scenarios about controllers.

use crate::client::Client;
use crate::cluster::CONTROLLER;
use crate::controllers;
use crate::controllers::{quota_of, set_quota};
use crate::fault_model::Row;
use crate::log_dirs;
use crate::scenarios::{ALONE, CLUSTER, Scenario, Stage, THREE_CONTROLLERS, TIMEOUT, scenario};
use crate::topics::LONG;
use crate::writers::batch;
use ottla_config::BrokerConfig;
use ottla_decisions::raft::replica::Write;
use ottla_decisions::raft::snapshot::{SnapshotBuilder, SnapshotHead, SnapshotId};
use ottla_disk::log::LogLocation;
use ottla_node::quorum::metadata_files::StoreSettings;
use ottla_node::quorum::metadata_store::MetadataStore;
use ottla_node::quorum::store_error::StoreError;
use ottla_records::build::BatchSpec;
use ottla_system::simulated::hosts::HostId;
use ottla_system::simulated::{disk, hosts, net};
use ottla_types::Uuid;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

pub const ALL: &[Scenario] = &[
    scenario("deleted-metadata-log", Row::A5, THREE_CONTROLLERS, |stage| {
        Box::pin(deleted_metadata_log(stage))
    }),
    scenario("late-forwarded-request", Row::A1, CLUSTER, |stage| {
        Box::pin(late_forwarded_request(stage))
    }),
    scenario("shortened-metadata-log", Row::A5, THREE_CONTROLLERS, |stage| {
        Box::pin(shortened_metadata_log(stage))
    }),
    scenario("metadata-log-crashes", Row::A2, ALONE, |stage| {
        Box::pin(metadata_log_crashes(stage))
    }),
];

/// Two controllers have a topic, and one of them loses its segments. It must not elect the third one, which lacks the
/// topic. After a new format it joins again, even if hidden files are left.
async fn deleted_metadata_log(stage: &Stage) {
    let partition = LONG.partition(0);
    stage.cluster.kill(102).await;
    LONG.create().await;
    stage.write(partition, 3).await;
    stage.cluster.kill(100).await;
    stage.cluster.kill(101).await;
    remove(&controllers::folder(101), |name| name.ends_with(".log"));
    stage.cluster.start(101);
    stage.cluster.start(102);
    sleep(Duration::from_secs(10)).await;
    stage.cluster.kill(101).await;
    remove(&log_dirs::of_host(101), |name| !name.starts_with('.'));
    stage.cluster.format(101);
    stage.cluster.start(101);
    stage.cluster.start(100);
    stage.write(partition, 3).await;
    stage.judge(partition).await;
    stage.expect_all_to_run().await;
}

/// A broker forwards a change while its link to the controller is cut, and repeats it on a new connection. The first
/// copy must not arrive later and undo the client's next change.
async fn late_forwarded_request(stage: &Stage) {
    let mut client = Client::new("admin", "");
    client.timeout = TIMEOUT;
    for seconds in [4, 7, 14] {
        set_quota(&mut client, 1, "name", 1.0).await;
        net::cut(1, CONTROLLER);
        let repairing = async {
            sleep(Duration::from_secs(seconds)).await;
            net::heal_all();
        };
        tokio::join!(repairing, set_quota(&mut client, 1, "name", 2.0));
        while !set_quota(&mut client, 2, "name", 3.0).await {}
        sleep(Duration::from_secs(20)).await;
        let quota = quota_of(&mut client, 2, "name").await;
        if quota != Some(3.0) {
            stage
                .history
                .wrong(format_args!("the quota is {quota:?} after a cut of {seconds} s"));
        }
    }
}

/// Two controllers have a topic, and one of them loses the end of its log. It starts, and waits for the other one.
async fn shortened_metadata_log(stage: &Stage) {
    let partition = LONG.partition(0);
    let segment = controllers::folder(101).join("00000000000000000000.log");
    stage.cluster.kill(102).await;
    let before = fs::read(&segment).expect("the first segment");
    LONG.create().await;
    stage.write(partition, 3).await;
    sleep(Duration::from_secs(1)).await;
    stage.cluster.kill(100).await;
    stage.cluster.kill(101).await;
    fs::write(&segment, before).expect("the folder of a node that does not run");
    remove(&controllers::folder(101), |name| {
        name.ends_with(".checkpoint") && !name.starts_with("00000000000000000000")
    });
    stage.cluster.start(101);
    stage.cluster.start(102);
    sleep(Duration::from_secs(10)).await;
    stage.cluster.start(100);
    stage.write(partition, 3).await;
    stage.judge(partition).await;
    stage.expect_all_to_run().await;
}

/// A follower rolls its metadata log, truncates it across segments, and replaces it with a snapshot. It must be able to
/// open the log after a crash or a power failure at any change of a file.
async fn metadata_log_crashes(stage: &Stage) {
    const HOST: HostId = 99;
    for change in 1.. {
        // Each power failure keeps another subset of the changes.
        for power_failures in 0..4 {
            let folder = PathBuf::from(format!("crashing-{change}-{power_failures}"));
            fs::create_dir_all(folder.join("log")).expect("a folder");
            disk::flush_all(&folder).expect("a folder");
            let store = open_store(&folder).expect("an empty log");
            let life = hosts::boot(HOST);
            life.fatal_change.store(change, Ordering::Relaxed);
            let _ = life.run(async move { follow(&store) }).await;
            if !life.is_dead() {
                return stage.history.note(format_args!("the log survives {change} changes"));
            }
            if power_failures > 0 {
                disk::lose_power(HOST, &folder).expect("the folder of a dead node");
            }
            if let Err(error) = open_store(&folder) {
                return stage.history.wrong(format_args!("after change {change}: {error}"));
            }
            fs::remove_dir_all(&folder).expect("a folder");
        }
    }
}

/// Opens a metadata log whose segments have room for two batches.
fn open_store(folder: &Path) -> Result<MetadataStore, StoreError> {
    let small = [("internal.metadata.log.segment.bytes".to_owned(), "900".to_owned())];
    let config = BrokerConfig::from_properties(&small.into()).expect("a valid configuration");
    let place = LogLocation::alone(folder.join("log"), "__cluster_metadata", 0, Uuid::ONE);
    Ok(MetadataStore::open(place, StoreSettings::new(&config), 0)?.store)
}

fn follow(store: &MetadataStore) {
    let write = |write| store.write(&write, 0).expect("a working disk");
    let append = |count| {
        for _ in 0..count {
            let spec = BatchSpec {
                base_offset: store.end_offset(),
                leader_epoch: 1,
                ..BatchSpec::default()
            };
            write(Write::Append(batch(spec, &["record".into()], Some(400))));
        }
        store.flush(store.end_offset(), 0).expect("a working disk");
    };
    append(8);
    write(Write::Truncate(3));
    append(4);
    let id = SnapshotId {
        end_offset: 20,
        epoch: 1,
    };
    let snapshot = SnapshotBuilder::new(id.epoch, &SnapshotHead::default(), 0).finish();
    write(Write::InstallSnapshot(id, snapshot.into()));
    append(3);
}

fn remove(folder: &Path, is_removed: impl Fn(&str) -> bool) {
    for entry in fs::read_dir(folder).expect("the folder of a node").flatten() {
        if is_removed(&entry.file_name().to_string_lossy()) {
            let removed = fs::remove_file(entry.path()).or_else(|_| fs::remove_dir_all(entry.path()));
            removed.expect("the folder of a node that does not run");
        }
    }
}
