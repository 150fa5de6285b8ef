//! Resets and dropped clusters leak nothing. This test has its process to itself, because it counts all memory, threads
//! and file descriptors.
#![cfg(target_os = "linux")]

#[allow(dead_code, reason = "other tests need more of it")]
mod support;

use ottla::Cluster;
use serde_json::{Value, json};
use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use support::client::produce_request;
use support::combined::eventually;
use support::embedded::{Controlled, commit, coordinator, read, record, write};
use support::transactional::Producer;

/// What the runtime of the control API may keep for its next tasks. A leak of this size is 32 bytes per reset.
const SLACK_BYTES: usize = 32_000;

static ALLOCATED: AtomicUsize = AtomicUsize::new(0);
static PANICS: AtomicUsize = AtomicUsize::new(0);

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: all calls are passed on to the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED.fetch_add(layout.size(), Relaxed);
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        ALLOCATED.fetch_sub(layout.size(), Relaxed);
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[test]
fn a_thousand_resets_and_dropped_clusters_leak_nothing() {
    let threads = count("task");
    // A panic in a node's task would not fail the test by itself.
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANICS.fetch_add(1, Relaxed);
        print(panic);
    }));
    let start = |brokers| {
        let small = ["offsets.topic.num.partitions", "transaction.state.log.num.partitions"];
        Controlled::start(
            small
                .iter()
                .fold(Cluster::builder().brokers(brokers).topic("t"), |it, key| it.set(key, 1)),
        )
    };
    // The first use fills the tables that a process creates once.
    [1, 3]
        .into_iter()
        .for_each(|brokers| use_and_reset(&start(brokers), true));
    let (bytes, descriptors) = settled(threads);
    let maps = || std::fs::read_to_string("/proc/self/maps").unwrap();
    for (brokers, resets) in [(1, 1_000), (3, 20)] {
        let cluster = start(brokers);
        use_and_reset(&cluster, true);
        // Without its nodes, a cluster has only what outlasts a reset. Its threads for blocking work are kept for a while.
        let without_nodes = || {
            cluster
                .0
                .nodes()
                .iter()
                .for_each(|node| cluster.0.kill(node.id).unwrap());
            [ALLOCATED.load(Relaxed), count("task"), count("fd")]
        };
        let before = without_nodes();
        cluster.0.reset().unwrap();
        (0..resets).for_each(|round| use_and_reset(&cluster, round % 10 == 0));
        let after = without_nodes();
        println!("{brokers} brokers, {resets} resets: bytes, threads, descriptors {before:?} {after:?}");
        let limits = [
            before[0] + SLACK_BYTES * usize::from(brokers),
            before[1] + 4,
            before[2] + 12 * usize::from(brokers - 1),
        ];
        assert!(
            after.iter().zip(limits).all(|(after, limit)| *after <= limit),
            "{before:?} {after:?}"
        );
    }
    let (bytes_after, descriptors_after) = settled(threads);
    assert_eq!(descriptors_after, descriptors);
    assert!(bytes_after < bytes + SLACK_BYTES, "{bytes} {bytes_after}");
    assert_eq!(PANICS.load(Relaxed), 0);
    assert!(!maps().contains("ottla-memory"));
}

/// The bytes and descriptors in use once only this many threads are left. A thread is listed for a moment after its end.
fn settled(threads: usize) -> (usize, usize) {
    eventually(|| (count("task") == threads).then(|| (ALLOCATED.load(Relaxed), count("fd"))))
}

fn count(kind: &str) -> usize {
    std::fs::read_dir(format!("/proc/self/{kind}")).unwrap().count()
}

/// Resets while a request is held. `all` also uses coordinators, threads for large requests, and the clock.
fn use_and_reset(cluster: &Controlled, all: bool) {
    let leader = cluster.get("/topics/t")["partitions"][0]["leader"].as_i64().unwrap() as i32;
    let mut client = cluster.client(leader);
    write(&mut client, "t", &["a=1"]);
    assert_eq!(read(&mut client, "t", 0), ["a=1"]);
    if all {
        commit(&mut cluster.client(coordinator(&mut client)), 1);
        let mut to_coordinator = cluster.client(support::transactional::coordinator(&mut client, "x"));
        Producer::begin(&mut to_coordinator, "x").add(&mut to_coordinator, "t", 0);
        client.create_topic("u", 1, &[("x", &*"x".repeat(30_000)); 3]).unwrap();
        cluster.call("POST /clock", json!({"advance_ms": 1_000}));
    }
    let rule = cluster.rule(json!({"api": "Produce"}), json!({"hold": true}));
    client.ask(9, &produce_request(-1, "t", 0, record("b=2"))).unwrap();
    cluster.get(&format!("{rule}?wait_ms=60000"));
    cluster.call("POST /reset", Value::Null);
}
