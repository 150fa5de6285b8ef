//! Plans for 100 brokers in three racks, of which 25 are new and 3 are cordoned. `bench/run balance` runs this.
//!
//! The argument is the number of partitions. Prints the seconds that the plan took, and the peak memory in kB.

use ottla_balance::{Broker, BrokerState, Cluster, Goal, Partition, PartitionName, plan};
use std::sync::Arc;
use std::time::Instant;

fn main() {
    let partitions: usize = std::env::args().nth(1).unwrap().parse().unwrap();
    let mut rng = fastrand::Rng::with_seed(0);
    let mut cluster = Cluster::default();
    for id in 0..100 {
        let state = if id < 3 {
            BrokerState::Cordoned
        } else {
            BrokerState::Serving
        };
        let (rack, room) = (Some(format!("rack{}", id % 3)), i64::MAX);
        cluster.brokers.insert(
            id,
            Broker {
                rack,
                state,
                room,
                ..Broker::default()
            },
        );
    }
    for number in 0..partitions / 50 {
        let (topic, max_bytes) = (Arc::<str>::from(format!("topic{number:07}")), 1 << rng.u8(10..32));
        cluster.partitions.extend((0..50).map(|index| {
            let replicas = Vec::from_iter((0..3).map(|rack| 3 * rng.i32(0..25) + (index + rack) % 3));
            Partition {
                name: PartitionName {
                    topic: topic.clone(),
                    index,
                },
                leader: replicas[0],
                isr: replicas.clone(),
                replicas,
                bytes: rng.i64(0..max_bytes),
                ..Partition::default()
            }
        }));
    }
    let began = Instant::now();
    let plan = plan(&cluster, &Goal::Balance);
    let usage = plan.usage(&cluster);
    let seconds = began.elapsed().as_secs_f64();
    let mean = usage.values().map(|[_, after]| after.bytes).sum::<i64>() / 97;
    assert!(
        usage
            .values()
            .skip(3)
            .all(|[_, after]| (after.bytes - mean).abs() < mean / 8)
    );
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    println!("{seconds} {peak}");
}
