//! Empty nodes form a cluster during faults, and later two of the three controllers lose their disks. This scenario
//! depends on its seed.

use crate::cluster::{Cluster, nodes};
use crate::controllers::{Membership, Voters, separate};
use crate::fault_model::Row;
use crate::history::History;
use crate::log_dirs;
use crate::scenarios::{CLUSTER, Layout, Scenario, Stage, TIMEOUT, scenario};
use crate::topics::NUMBERS;
use ottla_system::simulated::hosts::HostId;
use ottla_system::simulated::{net, random};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub const ALL: &[Scenario] = &[scenario(
    "forming",
    Row::A4,
    Layout {
        voters: Voters::Forming,
        ..CLUSTER
    },
    |stage| Box::pin(lose_majority(stage)),
)];

/// Returns whether all controllers have become voters of one cluster.
pub async fn form_with_faults(cluster: &Arc<Cluster>, history: &Arc<History>) -> bool {
    let membership = Membership {
        cluster: cluster.clone(),
        history: history.clone(),
    };
    // Only one controller loses disks, so that a majority keeps its own.
    let weak = any(separate());
    nodes().iter().for_each(|node| cluster.start(*node));
    for _ in 0..random::below(30) {
        // The moment in which another node has formatted itself matters most.
        let before = cluster_ids().len();
        for _ in 0..random::below(if random::once_in(3) { 1_000 } else { 30 }) {
            if cluster_ids().len() == before {
                sleep(Duration::from_millis(1)).await;
            }
        }
        if random::once_in(5) {
            membership.replace_disk(weak).await;
        } else {
            disturb(cluster, history, any(separate())).await;
        }
        cluster.restart_ended().await;
        expect_one_cluster(history);
    }
    net::heal_all();
    for node in nodes() {
        if let Some(life) = cluster.life(*node) {
            life.fatal_change.store(0, Ordering::Relaxed);
            life.go_on();
        }
        cluster.start(*node);
    }
    let is_formed = timeout(TIMEOUT, membership.await_all()).await;
    expect_one_cluster(history);
    is_formed
        .inspect_err(|_| history.waited_for("the cluster does not form"))
        .is_ok()
}

async fn disturb(cluster: &Cluster, history: &History, node: HostId) {
    let Some(life) = cluster.life(node) else {
        return cluster.start(node);
    };
    match random::below(7) {
        0 => {
            history.fault(format_args!("{node} is killed"));
            cluster.kill(node).await;
        }
        1 => {
            cluster.lose_power(node).await;
            cluster.start(node);
        }
        2 => cluster.lose_power_within(node, 1 + random::below(20)),
        3 => {
            let other = any(separate());
            history.fault(format_args!("{node} cannot reach {other}"));
            net::cut(node, other);
        }
        4 => {
            history.fault(format_args!("{node} is paused"));
            life.stop();
        }
        _ => {
            net::heal_all();
            life.go_on();
        }
    }
}

async fn lose_majority(stage: &Stage) {
    stage.write(NUMBERS.partition(0), 3).await;
    stage.judge(NUMBERS.partition(0)).await;
    let survivor = any(separate());
    let lost = || separate().iter().copied().filter(move |node| *node != survivor);
    for node in lost() {
        stage.history.fault(format_args!("{node} loses its disk"));
        stage.cluster.kill(node).await;
        log_dirs::empty(&log_dirs::of_host(node)).expect("the folder of a node that does not run");
    }
    if random::once_in(2) {
        stage.cluster.kill(survivor).await;
    }
    sleep(Duration::from_millis(500)).await;
    lost().for_each(|node| stage.cluster.start(node));
    sleep(Duration::from_secs(10)).await;
    stage.cluster.start(survivor);
    sleep(Duration::from_secs(10)).await;
    for node in lost().filter(|node| cluster_id(*node).is_some()) {
        stage
            .history
            .wrong(format_args!("{node} has formatted its disk without a quorum"));
    }
}

fn any(hosts: &[HostId]) -> HostId {
    hosts[random::below(hosts.len() as u64) as usize]
}

fn cluster_id(node: HostId) -> Option<String> {
    let text = std::fs::read_to_string(log_dirs::of_host(node).join("meta.properties")).ok()?;
    Some(
        text.lines()
            .find_map(|line| line.strip_prefix("cluster.id="))?
            .to_owned(),
    )
}

fn cluster_ids() -> Vec<String> {
    nodes().iter().filter_map(|node| cluster_id(*node)).collect()
}

fn expect_one_cluster(history: &History) {
    let ids = BTreeSet::from_iter(cluster_ids());
    if ids.len() > 1 {
        history.wrong(format_args!("there are several clusters: {ids:?}"));
    }
}
