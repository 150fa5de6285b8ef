//! The backlog with a model of a disk, and with producers that wait for their turns.

use super::Unreported;
use super::backlog::{Backlog, Next};
use super::usage::Writer;
use ottla_system::Instant;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;

const MB: u64 = 1_000_000;
const TICK: Duration = Duration::from_millis(1);
/// As fast as the page cache takes it.
const FLOOD: u64 = 1_000 * MB;

/// Bytes per second, and the time that each operation takes on top of that.
#[derive(Clone, Copy)]
struct Disk(u64, Duration);

const SMALL_VOLUME: Disk = Disk(30 * MB, Duration::from_micros(100));
const FEW_OPERATIONS: Disk = Disk(30 * MB, Duration::from_millis(3));
const HARD_DISK: Disk = Disk(150 * MB, Duration::from_millis(7));
const FAST_DISK: Disk = Disk(2_000 * MB, Duration::from_micros(10));

struct Producer {
    topic: Arc<str>,
    writer: Writer<'static>,
    partitions: u64,
    batch: u64,
    rate: u64,
    /// Bytes that it wants to write now.
    due: u64,
    turn: Option<Receiver<()>>,
    written: u64,
    waits: u64,
}

struct World {
    backlog: Backlog<()>,
    disk: Disk,
    producers: Vec<Producer>,
    /// The size of each log, and what it has not reported.
    logs: HashMap<usize, (u64, Unreported)>,
    began: Instant,
    now: Instant,
    /// The sizes of the pieces that are being written, and when that ends.
    step: Option<(Vec<u64>, Instant)>,
    operations: u64,
    largest_backlog: u64,
}

impl World {
    fn new(disk: Disk) -> World {
        let now = Instant::now();
        let mut backlog = Backlog::new(now);
        // Machines with faster disks have more memory.
        backlog.max_dirty_bytes = 4 * disk.0;
        World {
            backlog,
            disk,
            producers: Vec::new(),
            logs: HashMap::new(),
            began: now,
            now,
            step: None,
            operations: 0,
            largest_backlog: 0,
        }
    }

    fn with(mut self, topic: &'static str, partitions: u64, batch: u64, rate: u64) -> World {
        self.producers.push(Producer {
            topic: topic.into(),
            writer: Writer::Producer { client_id: topic },
            partitions,
            batch,
            rate,
            due: 0,
            turn: None,
            written: 0,
            waits: 0,
        });
        self
    }

    /// Returns the MB per second of each producer. The other counts begin anew, too.
    fn run(&mut self, seconds: u64) -> Vec<f64> {
        (self.operations, self.largest_backlog) = (0, 0);
        self.producers.iter_mut().for_each(|producer| producer.waits = 0);
        let before = Vec::from_iter(self.producers.iter().map(|producer| producer.written));
        (0..seconds * 1000).for_each(|_| self.tick());
        let rate = |(producer, before): (&Producer, u64)| (producer.written - before) as f64 / (seconds * MB) as f64;
        self.producers.iter().zip(before).map(rate).collect()
    }

    fn tick(&mut self) {
        self.now += TICK;
        (0..self.producers.len()).for_each(|index| self.produce(index));
        self.largest_backlog = self.largest_backlog.max(self.backlog.bytes());
        if let Some((sizes, _)) = self.step.take_if(|(_, end)| *end <= self.now) {
            self.backlog.written(sizes.iter().sum(), self.now);
        }
        if self.step.is_none()
            && let Next::Write(pieces) = self.backlog.next(self.now)
        {
            let sizes = Vec::from_iter(pieces.iter().map(|(_, range)| range.end - range.start));
            let time = |bytes: &u64| self.disk.1 + Duration::from_secs_f64(*bytes as f64 / self.disk.0 as f64);
            let end = self.now + sizes.iter().map(time).sum::<Duration>();
            self.operations += sizes.len() as u64;
            self.step = Some((sizes, end));
        }
    }

    fn produce(&mut self, index: usize) {
        let producer = &mut self.producers[index];
        producer.due = (producer.due + producer.rate / 1000).min(producer.batch + producer.rate / 4);
        let is_held = |turn: &mut Receiver<()>| turn.try_recv() == Err(TryRecvError::Empty);
        // The page cache takes no more than `FLOOD`.
        let until = producer.written + FLOOD / 1000;
        while producer.due >= producer.batch && producer.written < until && !producer.turn.as_mut().is_some_and(is_held)
        {
            let id = index << 20 | (producer.written / producer.batch % producer.partitions) as usize;
            let (size, unreported) = self.logs.entry(id).or_default();
            *size += producer.batch;
            producer.due -= producer.batch;
            producer.written += producer.batch;
            let date = (self.now - self.began).as_millis() as i64;
            if let Some(bytes) = unreported.add(producer.batch, date) {
                self.backlog.add(id, (), *size - bytes..*size, self.now);
            }
            producer.turn = self
                .backlog
                .admit(&producer.topic, producer.writer, producer.batch, self.now);
            producer.waits += u64::from(producer.turn.is_some());
        }
    }
}

#[test]
fn a_flood_gets_most_of_the_rate_of_any_disk() {
    for (case, disk, partitions, batch, share) in [
        ("one partition", SMALL_VOLUME, 1, MB, 0.95),
        ("small batches", SMALL_VOLUME, 100, 16_000, 0.9),
        ("large batches", SMALL_VOLUME, 100, MB, 0.95),
        ("many partitions", SMALL_VOLUME, 1_000, 16_000, 0.9),
        ("few operations", FEW_OPERATIONS, 100, 16_000, 0.8),
        ("a hard disk", HARD_DISK, 100, 16_000, 0.75),
        ("a hard disk with many partitions", HARD_DISK, 300, 16_000, 0.65),
        ("a hard disk with large batches", HARD_DISK, 100, MB, 0.75),
    ] {
        let mut world = World::new(disk).with("flood", partitions, batch, FLOOD);
        world.run(10);
        let reached = world.run(60)[0] * MB as f64 / disk.0 as f64;
        assert!((share..1.1).contains(&reached), "{case}: {reached}");
    }
}

#[test]
fn the_backlog_of_a_flood_shrinks_to_a_fraction_of_a_second_for_each_file() {
    for (partitions, beside, limit) in [(1, 0, 12), (1, 10 * MB, 20), (10, 0, 20), (100, 0, 80)] {
        let mut world = World::new(SMALL_VOLUME)
            .with("flood", partitions, 16_000, FLOOD)
            .with("beside", 100, 16_000, beside);
        world.run(6);
        assert!(world.largest_backlog < 110 * MB, "{}", world.largest_backlog);
        world.run(10);
        world.run(60);
        let backlog = world.largest_backlog;
        assert!(backlog < limit * MB, "{partitions}, {beside}: {backlog}");
    }
}

#[test]
fn the_backlog_stays_below_the_limit_of_the_kernel() {
    let mut world = World::new(Disk(300 * MB, Duration::ZERO)).with("flood", 10, MB, FLOOD);
    world.backlog.max_dirty_bytes = 100 * MB;
    world.run(5);
    assert!(world.largest_backlog < 100 * MB, "{}", world.largest_backlog);
}

#[test]
fn a_burst_on_a_fast_disk_is_hardly_written() {
    let mut world = World::new(FAST_DISK).with("t", 6, MB, 400 * MB);
    world.run(1);
    assert!(world.backlog.bytes() > 300 * MB, "{}", world.backlog.bytes());
}

#[test]
fn only_those_who_want_more_than_an_equal_share_are_held() {
    let mut world = World::new(SMALL_VOLUME)
        .with("flood", 100, MB, FLOOD)
        .with("other flood", 1, 16_000, FLOOD)
        .with("modest", 3, 10_000, 2 * MB)
        .with("rare and large", 1, 900_000, MB / 2)
        .with("quiet", 1, 100, 10_000);
    world.run(20);
    let rates = world.run(20);
    // Free room goes to the first writer that asks, so the flood with 60 times larger batches gets a little more.
    assert!((rates[0] / rates[1] - 1.0).abs() < 0.25, "{rates:?}");
    assert!(world.producers[2..].iter().all(|producer| producer.waits == 0));
}

#[test]
fn many_modest_topics_that_together_saturate_the_disk_are_held() {
    let mut world = (0..50).fold(World::new(SMALL_VOLUME), |world, _| world.with("", 1, 10_000, MB));
    for (number, producer) in world.producers.iter_mut().enumerate() {
        producer.topic = number.to_string().into();
    }
    world.run(20);
    let rates = world.run(20);
    assert!(rates.iter().all(|rate| (0.5..0.7).contains(rate)), "{rates:?}");
    assert!(world.largest_backlog < 90 * MB, "{}", world.largest_backlog);
}

#[test]
fn replicas_that_catch_up_go_before_followers_and_those_before_any_number_of_producers() {
    let mut world = (0..22).fold(World::new(SMALL_VOLUME), |world, _| world.with("t", 1, MB / 4, FLOOD));
    world.producers[0].writer = Writer::CatchUp;
    world.producers[1].writer = Writer::Follower;
    world.run(30);
    let rates = world.run(20);
    assert!(
        (20.0..24.0).contains(&rates[0]) && (4.5..6.5).contains(&rates[1]),
        "{rates:?}"
    );
}

#[test]
fn a_light_load_does_not_prolong_a_saturation() {
    let mut world = World::new(SMALL_VOLUME)
        .with("flood", 9, MB, FLOOD)
        .with("quiet", 1_000, 1_000, 2 * MB);
    world.run(30);
    for _ in 0..3 {
        world.producers[0].rate = 0;
        world.run(6);
        world.producers[0].rate = FLOOD;
        (0..20).for_each(|_| world.tick());
    }
    assert!(!world.backlog.is_saturated());
}

#[test]
fn a_disk_does_not_rest_while_another_broker_holds_the_flood() {
    let mut world = World::new(SMALL_VOLUME).with("t", 1, MB, FLOOD);
    world.run(20);
    world.producers[0].rate = 25 * MB;
    world.run(5);
    world.run(30);
    assert!(!world.backlog.is_saturated() && world.largest_backlog < 10 * MB);
}

#[test]
fn nobody_is_held_while_the_disk_keeps_up() {
    for (disk, rate) in [
        (SMALL_VOLUME, 27 * MB),
        (FEW_OPERATIONS, 20 * MB),
        (HARD_DISK, 50 * MB),
        (FAST_DISK, FLOOD),
    ] {
        let mut world = World::new(disk).with("t", 100, 100_000, rate);
        world.run(60);
        assert_eq!(world.producers[0].waits, 0, "{rate}");
    }
}

#[test]
fn each_short_burst_is_taken_at_once() {
    let mut world = World::new(SMALL_VOLUME).with("t", 10, MB, 0);
    for _ in 0..3 {
        world.producers[0].rate = FLOOD;
        (0..60).for_each(|_| world.tick());
        assert_eq!(world.producers[0].waits, 0);
        world.producers[0].rate = 0;
        world.run(30);
        assert_eq!(world.backlog.bytes(), 0);
    }
}

#[test]
fn a_disk_that_gets_slower_is_noticed() {
    let mut world = World::new(FAST_DISK).with("t", 100, 100_000, 60 * MB);
    world.run(30);
    world.disk = SMALL_VOLUME;
    world.run(60);
    let rate = world.run(10)[0];
    assert!(
        rate < 31.0 && world.largest_backlog < 160 * MB,
        "{rate}, {}",
        world.largest_backlog
    );
}

#[test]
fn quiet_partitions_cause_no_operations() {
    let mut world = World::new(SMALL_VOLUME).with("quiet", 2_000, 1_000, 4 * MB);
    world.run(100);
    assert_eq!(world.operations, 0);
}

#[test]
fn a_saturated_disk_names_who_writes_most_until_the_flood_ends() {
    let mut world = World::new(SMALL_VOLUME)
        .with("a", 1, 1_000, 3 * MB)
        .with("b", 9, MB, FLOOD);
    world.run(25);
    let saturation = world.backlog.saturation().unwrap();
    assert_eq!((&*saturation.topic, saturation.client_id.as_deref()), ("b", Some("b")));
    assert!((85..95).contains(&saturation.percent) && (28..=30).contains(&(saturation.bytes_per_second / MB)));
    world.producers[1].rate = 0;
    world.run(15);
    assert!(!world.backlog.is_saturated());
}

#[test]
fn nobody_is_held_for_a_disk_that_hangs() {
    let mut world = World::new(SMALL_VOLUME).with("flood", 1, MB, FLOOD);
    world.run(10);
    world.disk.1 = Duration::from_secs(1_000);
    world.run(11);
    // Its own time limit has ended the wait.
    world.producers[0].turn = None;
    assert!(world.run(1)[0] > 900.0);
}
