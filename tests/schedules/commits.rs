//! Races commits, appends and a failover: a coordinator may answer a command only once all in-sync replicas have the
//! records that the answer depends on.

use crate::scene::{NOW, Scene, follower_reads, led_by};
use bytes::Bytes;
use ottla_decisions::machine::{Decision, Machine, Ticket, Written};
use ottla_disk::log::LogSettings;
use ottla_messages::wire::DecodeError;
use ottla_messages::writer::Writer;
use ottla_node::coordinator::runtime::{CoordinatorFactory, Coordinators, Linger};
use ottla_node::replication::partition::Partition;
use ottla_records::compress::Compression;
use ottla_types::clock::ManualClock;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const CLIENTS: usize = 2;
const COMMANDS: usize = 3;

/// A state machine that counts its records, which are the only ones in the partition.
#[derive(Default)]
struct Count(i64);

struct One;

impl Written for One {
    fn write(&self, writer: &mut Writer) -> (usize, bool) {
        writer.i8(1);
        (0, true)
    }

    fn decode(_: Bytes, _: Option<Bytes>) -> Result<Option<One>, DecodeError> {
        Ok(Some(One))
    }
}

impl Machine for Count {
    type Command = ();
    type Reply = i64;
    type Record = One;
    type Timer = ();
    type World = ();
    type Event = ();

    fn decide(&mut self, (): &(), ticket: Ticket, (): ()) -> Decision<Count> {
        Decision::none().record(One).reply(ticket, self.0 + 1)
    }

    fn expire(&mut self, (): &(), (): ()) -> Decision<Count> {
        Decision::none()
    }

    fn apply(&mut self, _: &One) {
        self.0 += 1;
    }

    fn loaded(&mut self, (): &()) -> Decision<Count> {
        Decision::none()
    }
}

pub fn run(scene: &Scene) {
    let partition = scene.partition(1, LogSettings::default());
    let ended = Arc::new(AtomicBool::new(false));
    scene.let_time_pass(&ended);
    shuttle::future::block_on(live(partition, ended.clone()));
    ended.store(true, Ordering::Relaxed);
}

async fn live(partition: Arc<Partition>, ended: Arc<AtomicBool>) {
    let maker = CoordinatorFactory {
        load_bytes: 1 << 20,
        machine: Box::new(Count::default),
        world: Box::new(|_| ()),
        report: Box::new(drop),
        compression: Compression::NONE,
        linger: Linger::WhileBusy,
        time_limit: Duration::from_secs(1 << 20),
        jobs: 1,
    };
    let coordinators = Coordinators::new(maker, Arc::new(ManualClock::at(NOW)));
    partition.follow_metadata(&led_by(1, 1));
    coordinators.elected(partition.clone(), 1);
    let follower = partition.clone();
    shuttle::thread::spawn(move || follow(&follower, &ended));
    let clients: Vec<_> = (0..CLIENTS)
        .map(|_| shuttle::future::spawn(ask(coordinators.clone(), partition.clone())))
        .collect();
    shuttle::future::yield_now().await;
    partition.follow_metadata(&led_by(1, 2));
    coordinators.elected(partition, 2);
    for client in clients {
        client.await.expect("nobody aborts it");
    }
    coordinators.resign_all();
}

async fn ask(coordinators: Arc<Coordinators<Count>>, partition: Arc<Partition>) {
    let mut answered = 0;
    while answered < COMMANDS {
        match coordinators.run(0, ()).await {
            Ok(count) => {
                let committed = partition.log().high_watermark();
                assert!(
                    committed >= count,
                    "record {count} is acknowledged, and {committed} are committed"
                );
                answered += 1;
            }
            // The coordinator is still loading its log.
            Err(_) => shuttle::future::yield_now().await,
        }
    }
}

/// Simulates the follower, which fetches repeatedly.
fn follow(partition: &Partition, ended: &AtomicBool) {
    let mut offset = 0;
    while !ended.load(Ordering::Relaxed) {
        let end = partition.log().end_offset();
        let epoch = partition.role().leader_epoch;
        if partition.read(&follower_reads(2, offset, epoch)).is_ok() {
            offset = end;
        }
        shuttle::thread::yield_now();
    }
}
