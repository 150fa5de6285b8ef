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
use support::embedded::{Controlled, commit, read, record, write};
use support::groups::coordinator;
use support::transactional::Producer;
use support::waiting::wait_for_value;

/// Less than the smallest allocation for each reset of a long period.
const SLACK_BYTES: usize = 1_500;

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
fn resets_and_dropped_clusters_leak_nothing() {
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
    for (brokers, resets) in [(1, support::scale(25, 250)), (3, 5)] {
        let cluster = start(brokers);
        check_growth(|| {
            cluster.0.reset().unwrap();
            (0..resets).for_each(|round| use_and_reset(&cluster, round % 10 == 0));
            // Without nodes, only the state that outlasts a reset is left.
            cluster
                .0
                .nodes()
                .iter()
                .rev()
                .for_each(|node| cluster.0.kill(node.id).unwrap());
        });
    }
    check_growth(|| {
        [1, 3]
            .into_iter()
            .for_each(|brokers| use_and_reset(&start(brokers), true));
        // A thread is listed for a moment after its end.
        wait_for_value(|| count("task"), threads);
    });
    assert_eq!(PANICS.load(Relaxed), 0);
}

/// A leak shows in each of the four periods after the first. Tables that grow with the highest number of threads so far
/// do not.
fn check_growth(period: impl Fn()) {
    let usage = [(); 5].map(|()| {
        period();
        // Threads free their own memory just after their node has ended.
        let samples = (0..1_000).map(|_| [ALLOCATED.load(Relaxed), count("task"), count("fd")]);
        samples.min().unwrap()
    });
    println!("bytes, threads and descriptors: {usage:?}");
    for (kind, slack) in [SLACK_BYTES, 0, 0].into_iter().enumerate() {
        assert!(
            usage.windows(2).any(|pair| pair[1][kind] <= pair[0][kind] + slack),
            "{usage:?}"
        );
    }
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
