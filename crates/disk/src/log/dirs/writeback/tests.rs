//! The backlog with a model of a disk, and with producers that wait for their turns.

use super::Unreported;
use super::backlog::{Backlog, Next};
use super::usage::Writer;
use ottla_system::Instant;
use ottla_types::protocol::principal::Principal;
use std::collections::{BTreeMap, VecDeque};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;

const MB: u64 = 1_000_000;
const TICK: Duration = Duration::from_millis(1);
/// As fast as the page cache takes it.
const FLOOD: u64 = 1_000 * MB;

/// A disk with a single queue.
#[derive(Clone, Copy)]
struct Disk {
    bytes_per_second: u64,
    /// What each operation takes on top of the time for its bytes.
    seek_time: Duration,
    /// A further delay of each operation, during which the queue goes on.
    latency: Duration,
    /// Another program always has one write of this size in the queue.
    other_write: u64,
}

impl Disk {
    const fn new(bytes_per_second: u64, seek_time: Duration) -> Disk {
        Disk {
            bytes_per_second,
            seek_time,
            latency: Duration::ZERO,
            other_write: 0,
        }
    }

    const fn with_latency(self, milliseconds: u64) -> Disk {
        let latency = Duration::from_millis(milliseconds);
        Disk { latency, ..self }
    }

    const fn with_other_write(self, other_write: u64) -> Disk {
        Disk { other_write, ..self }
    }
}

const SMALL_VOLUME: Disk = Disk::new(30 * MB, Duration::from_micros(100));
const FEW_OPERATIONS: Disk = Disk::new(30 * MB, Duration::from_millis(3));
const HARD_DISK: Disk = Disk::new(150 * MB, Duration::from_millis(7));
const FAST_DISK: Disk = Disk::new(2_000 * MB, Duration::from_micros(10));
const CLOUD_VOLUME: Disk = Disk::new(125 * MB, Duration::ZERO).with_latency(1);

struct Producer {
    client_id: &'static str,
    /// It writes to each in turn.
    topics: Vec<Arc<str>>,
    /// Set if this is no producer, but a follower.
    follower: Option<Writer<'static>>,
    partitions: u64,
    batch: u64,
    rate: u64,
    /// Bytes that it wants to write now.
    due: u64,
    turn: Option<Receiver<()>>,
    written: u64,
    waits: u64,
}

struct Log {
    size: u64,
    unreported: Unreported,
    /// How much of the log was sent to the disk, and when the last of those writes ends.
    sent: u64,
    written_at: Instant,
}

struct World {
    backlog: Backlog<usize>,
    disk: Disk,
    producers: Vec<Producer>,
    logs: BTreeMap<usize, Log>,
    /// The bytes of all logs that were not sent to the disk.
    dirty_bytes: u64,
    /// If set, the kernel writes all dirty bytes at its threshold, and pauses every producer at 1.5 times that.
    has_kernel: bool,
    kernel_pauses: Duration,
    began: Instant,
    now: Instant,
    /// When the disk's queue is empty, and when the write of the other program ends.
    idle_at: Instant,
    other_write_end: Instant,
    /// The size and the end of each step in flight.
    steps: VecDeque<(u64, Instant)>,
    /// What the dir's task waits for, and until when.
    awaited: Option<(Awaited, Instant)>,
    operations: u64,
    largest_backlog: u64,
}

enum Awaited {
    Step { bytes: u64 },
    Probe,
}

impl World {
    fn new(disk: Disk) -> World {
        let now = Instant::now();
        let mut backlog = Backlog::new(now);
        // Machines with faster disks have more memory.
        backlog.max_dirty_bytes = 4 * disk.bytes_per_second;
        World {
            backlog,
            disk,
            producers: Vec::new(),
            logs: BTreeMap::new(),
            dirty_bytes: 0,
            has_kernel: false,
            kernel_pauses: Duration::ZERO,
            began: now,
            now,
            idle_at: now,
            other_write_end: now,
            steps: VecDeque::new(),
            awaited: None,
            operations: 0,
            largest_backlog: 0,
        }
    }

    /// Adds a connection of this client, which writes to a topic of the same name.
    fn with(mut self, client_id: &'static str, partitions: u64, batch: u64, rate: u64) -> World {
        self.producers.push(Producer {
            client_id,
            topics: vec![client_id.into()],
            follower: None,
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

    /// Spreads the writes of the last producer over this many topics.
    fn on_topics(mut self, count: u64) -> World {
        let producer = self.producers.last_mut().unwrap();
        producer.topics = Vec::from_iter((0..count).map(|number| format!("topic-{number}").into()));
        self
    }

    fn replicating(mut self, writer: Writer<'static>) -> World {
        self.producers.last_mut().unwrap().follower = Some(writer);
        self
    }

    fn with_kernel(mut self, threshold: u64) -> World {
        (self.has_kernel, self.backlog.max_dirty_bytes) = (true, threshold);
        self
    }

    /// The client id and the percentage in the report of a saturated disk.
    fn blamed(&self) -> Option<(Option<&str>, u8)> {
        let saturation = self.backlog.saturation()?;
        Some((saturation.client.as_ref().map(|client| &*client.id), saturation.percent))
    }

    /// Returns the MB per second of each producer. The other counts begin anew, too.
    fn run(&mut self, seconds: u64) -> Vec<f64> {
        (self.operations, self.largest_backlog, self.kernel_pauses) = (0, 0, Duration::ZERO);
        self.producers.iter_mut().for_each(|producer| producer.waits = 0);
        let before = Vec::from_iter(self.producers.iter().map(|producer| producer.written));
        (0..seconds * 1000).for_each(|_| self.tick());
        let rate = |(producer, before): (&Producer, u64)| (producer.written - before) as f64 / (seconds * MB) as f64;
        self.producers.iter().zip(before).map(rate).collect()
    }

    fn tick(&mut self) {
        self.now += TICK;
        let queued_bytes = (self.idle_at - self.now).as_secs_f64() * self.disk.bytes_per_second as f64;
        if self.has_kernel && self.dirty_bytes + queued_bytes as u64 > self.backlog.max_dirty_bytes / 2 * 3 {
            self.kernel_pauses += TICK;
        } else {
            (0..self.producers.len()).for_each(|index| self.produce(index));
        }
        if self.has_kernel && self.dirty_bytes > self.backlog.max_dirty_bytes {
            self.sync();
        }
        self.largest_backlog = self.largest_backlog.max(self.backlog.bytes());
        if self.disk.other_write > 0 && self.other_write_end <= self.now {
            self.other_write_end = self.enqueue(self.disk.other_write);
        }
        loop {
            match self.awaited.take_if(|(_, until)| *until <= self.now) {
                Some((Awaited::Step { bytes }, _)) => self.backlog.written(bytes, self.now),
                Some((Awaited::Probe, _)) => self.backlog.probed(self.now),
                None if self.awaited.is_some() => return,
                None => {}
            }
            self.awaited = Some(match self.backlog.next(self.now) {
                Next::Write { start, finish } => {
                    let finished = (!finish.is_empty()).then(|| self.steps.pop_front().unwrap());
                    let bytes = start.iter().map(|(_, range)| range.end - range.start).sum();
                    if let Some(end) = start.iter().map(|(id, range)| self.send(*id, range.end)).max() {
                        self.steps.push_back((bytes, end));
                    }
                    let (bytes, end) = finished.unwrap_or((0, self.now));
                    (Awaited::Step { bytes }, end)
                }
                Next::Probe => (Awaited::Probe, self.enqueue(4096)),
                Next::Wait(_) => return,
            });
        }
    }

    /// Sends all dirty bytes to the disk at once.
    fn sync(&mut self) {
        for (id, size) in Vec::from_iter(self.logs.iter().map(|(id, log)| (*id, log.size))) {
            self.send(id, size);
        }
    }

    /// Sends a log to the disk up to this position, unless that was done before. Returns when it is written.
    fn send(&mut self, id: usize, end: u64) -> Instant {
        let bytes = end.saturating_sub(self.logs[&id].sent);
        if bytes > 0 {
            self.dirty_bytes -= bytes;
            let written_at = self.enqueue(bytes);
            let log = self.logs.get_mut(&id).unwrap();
            (log.sent, log.written_at) = (end, written_at);
        }
        self.logs[&id].written_at
    }

    /// Returns when this write ends.
    fn enqueue(&mut self, bytes: u64) -> Instant {
        let transfer = Duration::from_secs_f64(bytes as f64 / self.disk.bytes_per_second as f64);
        self.idle_at = self.idle_at.max(self.now) + self.disk.seek_time + transfer;
        self.operations += 1;
        self.idle_at + self.disk.latency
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
            let log = self.logs.entry(id).or_insert_with(|| Log {
                size: 0,
                unreported: Unreported::default(),
                sent: 0,
                written_at: self.now,
            });
            log.size += producer.batch;
            self.dirty_bytes += producer.batch;
            producer.due -= producer.batch;
            producer.written += producer.batch;
            let date = (self.now - self.began).as_millis() as i64;
            if let Some(bytes) = log.unreported.add(producer.batch, date) {
                self.backlog.add(id, id, log.size - bytes..log.size, self.now);
            }
            let topic = &producer.topics[(producer.written / producer.batch) as usize % producer.topics.len()];
            let principal = Principal::anonymous();
            let writer = producer.follower.unwrap_or(Writer::Producer {
                principal: &principal,
                client_id: producer.client_id,
                connection: SocketAddr::from((Ipv4Addr::LOCALHOST, index as u16)),
            });
            producer.turn = self.backlog.admit(topic, writer, producer.batch, self.now);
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
        ("a cloud volume", CLOUD_VOLUME, 10, MB, 0.95),
        ("20 ms of latency", CLOUD_VOLUME.with_latency(20), 10, MB, 0.95),
        ("50 ms of latency", CLOUD_VOLUME.with_latency(50), 10, MB, 0.95),
        (
            "small writes of another program",
            CLOUD_VOLUME.with_other_write(MB),
            10,
            MB,
            0.85,
        ),
        (
            "larger writes of another program",
            CLOUD_VOLUME.with_other_write(4 * MB),
            10,
            MB,
            0.85,
        ),
    ] {
        let mut world = World::new(disk).with("flood", partitions, batch, FLOOD);
        world.run(10);
        let reached = world.run(60)[0] * MB as f64 / disk.bytes_per_second as f64;
        assert!((share..1.1).contains(&reached), "{case}: {reached}");
    }
}

#[test]
fn the_backlog_of_a_flood_shrinks_to_a_fraction_of_a_second_for_each_file() {
    for (partitions, beside, limit) in [(1, 0, 12), (1, 10 * MB, 20), (10, 0, 20), (100, 0, 40)] {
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
    let mut world = World::new(Disk::new(300 * MB, Duration::ZERO)).with("flood", 10, MB, FLOOD);
    world.backlog.max_dirty_bytes = 100 * MB;
    world.run(5);
    assert!(world.largest_backlog < 100 * MB, "{}", world.largest_backlog);
}

#[test]
fn a_burst_on_a_fast_disk_is_hardly_written() {
    let mut world = World::new(FAST_DISK).with("t", 6, MB, 400 * MB);
    world.run(1);
    // The rest has shown how fast the disk is.
    assert!(world.backlog.bytes() > 280 * MB, "{}", world.backlog.bytes());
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
fn many_modest_clients_that_together_saturate_the_disk_are_held() {
    let add = |world: World, number: u8| world.with(number.to_string().leak(), 1, 10_000, MB);
    let mut world = (0..50).fold(World::new(SMALL_VOLUME), add);
    world.run(20);
    let rates = world.run(20);
    assert!(rates.iter().all(|rate| (0.5..0.7).contains(rate)), "{rates:?}");
    assert!(world.largest_backlog < 90 * MB, "{}", world.largest_backlog);
}

#[test]
fn replicas_that_catch_up_get_about_half_and_followers_go_before_a_client_with_many_connections() {
    let mut world = (0..22).fold(World::new(SMALL_VOLUME), |world, _| world.with("t", 1, MB / 4, FLOOD));
    world.producers[0].follower = Some(Writer::CatchUp);
    world.producers[1].follower = Some(Writer::Follower);
    world.run(30);
    let rates = world.run(20);
    assert!(
        (11.5..16.5).contains(&rates[0]) && (10.0..12.5).contains(&rates[1]),
        "{rates:?}"
    );
}

#[test]
fn a_replica_that_catches_up_does_not_slow_down_a_load_that_needs_two_fifths_of_the_disk() {
    for (produced, followed) in [(12, 0), (0, 12), (4, 8), (10, 2)] {
        let mut world = World::new(SMALL_VOLUME)
            .with("app", 3, 16_000, produced * MB)
            .with("followed", 3, 16_000, followed * MB)
            .replicating(Writer::Follower)
            .with("behind", 10, MB, FLOOD)
            .replicating(Writer::CatchUp);
        world.run(20);
        let rates = world.run(20);
        assert!(rates[0] + rates[1] > 11.9 && rates[2] > 15.0, "{rates:?}");
    }
}

#[test]
fn a_disk_whose_replies_are_sometimes_late_is_kept_busy() {
    for (offered, expected) in [(100 * MB, 97.0), (FLOOD, 100.0)] {
        let mut world = World::new(CLOUD_VOLUME).with("app", 6, 100_000, offered);
        // A tenth of the time, the latency is 150 ms. The checksum stands in for a random number.
        for slice in 0..2_000_u32 {
            let is_late = crc32c::crc32c(&slice.to_be_bytes()).is_multiple_of(10);
            world.disk = CLOUD_VOLUME.with_latency(if is_late { 150 } else { 1 });
            (0..30).for_each(|_| world.tick());
        }
        let rate = world.producers[0].written as f64 / (60 * MB) as f64;
        assert!(rate > expected, "{offered}: {rate}");
    }
}

#[test]
fn a_flush_that_delays_a_step_does_not_lead_to_long_steps() {
    let mut world = World::new(SMALL_VOLUME).with("flood", 100, 16_000, FLOOD);
    world.run(10);
    let usual = world.backlog.step_bytes(world.now);
    for _ in 0..5 {
        world.enqueue(5 * MB);
        world.run(2);
        assert!(world.backlog.step_bytes(world.now) < 2 * usual);
    }
}

#[test]
fn frequent_flushes_do_not_raise_the_backlog_beyond_what_an_fsync_can_wait_for() {
    let mut world = World::new(SMALL_VOLUME).with("flood", 100, 16_000, FLOOD);
    world.run(20);
    for _ in 0..20 {
        // Like a group of recovery points, and the pause after it.
        for other_write in [MB, 0] {
            world.disk = SMALL_VOLUME.with_other_write(other_write);
            world.run(1);
            let seconds = world.largest_backlog as f64 / SMALL_VOLUME.bytes_per_second as f64;
            assert!(seconds < 1.5, "{seconds}");
        }
    }
}

#[test]
fn a_gap_in_the_writes_of_another_program_does_not_shorten_the_steps() {
    let shared = || CLOUD_VOLUME.with_other_write(4 * MB);
    let mut world = World::new(shared()).with("flood", 10, MB, FLOOD);
    world.run(40);
    let usual = world.backlog.step_bytes(world.now);
    world.disk = CLOUD_VOLUME;
    while !matches!(world.awaited, Some((Awaited::Probe, _))) {
        world.tick();
    }
    world.disk = shared();
    world.run(1);
    assert!(world.backlog.step_bytes(world.now) > usual / 2);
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
    assert_eq!(
        (&*saturation.topic, &*saturation.client.as_ref().unwrap().id),
        ("b", "b")
    );
    assert!((85..95).contains(&saturation.percent) && (28..=30).contains(&(saturation.bytes_per_second / MB)));
    world.producers[1].rate = 0;
    world.run(15);
    assert!(!world.backlog.is_saturated());
}

#[test]
fn nobody_is_held_for_a_disk_that_hangs() {
    let mut world = World::new(SMALL_VOLUME).with("flood", 1, MB, FLOOD);
    world.run(10);
    world.disk.seek_time = Duration::from_secs(1_000);
    world.run(11);
    // Its own time limit has ended the wait.
    world.producers[0].turn = None;
    assert!(world.run(1)[0] > 900.0);
}

#[test]
fn a_modest_producer_keeps_its_rate_on_a_disk_that_is_shared_or_far_away() {
    for (case, disk) in [
        ("40 ms of latency", CLOUD_VOLUME.with_latency(40)),
        ("80 ms of latency", CLOUD_VOLUME.with_latency(80)),
        ("120 ms of latency", CLOUD_VOLUME.with_latency(120)),
        ("direct writes of 4 MB", CLOUD_VOLUME.with_other_write(4 * MB)),
        ("direct writes of 16 MB", CLOUD_VOLUME.with_other_write(16 * MB)),
        (
            "a copy that fills the page cache",
            CLOUD_VOLUME.with_other_write(256 * MB),
        ),
    ] {
        for (partitions, seconds_alone) in [(1, 0), (100, 0), (6, 5), (100, 6)] {
            let mut world = World::new(CLOUD_VOLUME).with("app", partitions, 100_000, 20 * MB);
            world.run(seconds_alone);
            world.disk = disk;
            let (first, later) = (world.run(20)[0], world.run(40)[0]);
            let case = format!("{case}, {partitions} partitions, after {seconds_alone} s");
            assert!(first > 18.0 && later > 19.9, "{case}: {first}, {later}");
            assert_eq!(world.blamed(), None, "{case}");
        }
    }
}

#[test]
fn a_disk_that_is_far_away_but_keeps_up_has_a_small_backlog() {
    let mut world = World::new(CLOUD_VOLUME.with_latency(120)).with("app", 6, 100_000, 20 * MB);
    world.run(20);
    for _ in 0..20 {
        world.run(1);
        assert!(!world.backlog.is_behind(world.now), "{}", world.backlog.bytes());
    }
}

#[test]
fn a_small_memory_limit_does_not_cap_the_rate_of_a_fast_disk() {
    for latency in [1, 20] {
        let disk = Disk::new(500 * MB, Duration::ZERO).with_latency(latency);
        let mut world = World::new(disk).with("flood", 10, MB, FLOOD);
        world.backlog.max_dirty_bytes = 107 * MB;
        world.run(5);
        let rate = world.run(20)[0];
        assert!(rate > 475.0, "{latency}: {rate}");
    }
}

#[test]
fn throttling_is_suspended_while_another_program_fills_the_queue() {
    let mut world = World::new(CLOUD_VOLUME).with("flood", 10, MB, 150 * MB);
    world.run(20);
    assert!(world.backlog.is_saturated() && !world.backlog.is_behind(world.now));
    world.disk = CLOUD_VOLUME.with_other_write(16 * MB);
    world.run(5);
    world.run(5);
    assert_eq!(world.producers[0].waits, 0);
    // The backlog passes the kernel's threshold, and the attempt to throttle fails.
    world.run(10);
    world.run(20);
    assert_eq!(world.producers[0].waits, 0);
    assert!(world.backlog.is_behind(world.now));
    world.disk = CLOUD_VOLUME;
    world.run(40);
    world.run(1);
    assert!(world.largest_backlog < 100 * MB, "{}", world.largest_backlog);
}

#[test]
fn one_long_queue_does_not_suspend_throttling() {
    for ticks in (0..250).step_by(25) {
        let mut world = World::new(SMALL_VOLUME).with("flood", 10, MB, FLOOD);
        world.run(8);
        (0..ticks).for_each(|_| world.tick());
        world.enqueue(120 * MB);
        world.run(6);
        assert!(world.largest_backlog < 60 * MB, "{ticks}: {}", world.largest_backlog);
    }
}

#[test]
fn a_sync_at_the_start_of_a_flood_does_not_leave_the_disk_to_the_kernel() {
    for (rate, ticks) in [50, 70, 200]
        .into_iter()
        .flat_map(|rate| (1..12).map(move |n| (rate, 250 * n)))
    {
        let mut world = World::new(SMALL_VOLUME)
            .with_kernel(128 * MB)
            .with("flood", 100, MB, rate * MB);
        (0..ticks).for_each(|_| world.tick());
        for _ in 0..3 {
            world.sync();
            (0..1_500).for_each(|_| world.tick());
        }
        world.run(15);
        let (pauses, backlog) = (world.kernel_pauses, world.backlog.bytes());
        assert!(
            pauses < Duration::from_secs(1) && backlog < 40 * MB,
            "{rate}, {ticks}: {pauses:?}, {backlog}"
        );
    }
}

#[test]
fn throttling_resumes_although_the_flood_itself_keeps_the_disk_slow() {
    for seconds in [5, 20, 45] {
        let mut world = World::new(SMALL_VOLUME)
            .with_kernel(128 * MB)
            .with("flood", 100, MB, 70 * MB);
        world.run(20);
        world.disk = SMALL_VOLUME.with_other_write(16 * MB);
        world.run(seconds);
        world.disk = SMALL_VOLUME;
        world.run(120);
        world.run(10);
        assert!(world.largest_backlog < 40 * MB, "{seconds}: {}", world.largest_backlog);
    }
}

#[test]
fn attempts_to_throttle_cost_a_flood_little_on_a_disk_that_is_far_away() {
    for latency in [80, 120, 300] {
        let mut world = World::new(CLOUD_VOLUME.with_latency(latency))
            .with_kernel(128 * MB)
            .with("flood", 6, MB, FLOOD);
        world.run(10);
        let rate = world.run(90)[0];
        assert!(rate > 112.0, "{latency}: {rate}");
    }
}

#[test]
fn attempts_to_throttle_get_rare_while_the_disk_stays_slow() {
    let mut world = World::new(CLOUD_VOLUME.with_other_write(16 * MB))
        .with_kernel(128 * MB)
        .with("flood", 6, MB, FLOOD);
    world.run(300);
    let is_throttled = |_: &u64| {
        world.run(1);
        world.backlog.is_saturated()
    };
    let seconds = (0..300).filter(is_throttled).count();
    assert!((1..15).contains(&seconds), "{seconds}");
}

#[test]
fn a_short_time_of_high_latency_does_not_lead_to_long_steps() {
    let mut world = World::new(SMALL_VOLUME).with("flood", 100, 100_000, FLOOD);
    world.run(10);
    let mut longest_queue = Duration::ZERO;
    for (latency, ticks) in [(300, 2_500), (0, 3_000)] {
        world.disk = SMALL_VOLUME.with_latency(latency);
        for _ in 0..ticks {
            world.tick();
            longest_queue = longest_queue.max(world.idle_at - world.now);
        }
    }
    assert!(longest_queue < Duration::from_millis(500), "{longest_queue:?}");
}

#[test]
fn a_client_gets_one_share_however_many_topics_and_connections_it_has() {
    for (topics, connections, batch) in [
        (1, 1, MB),
        (50, 1, 100_000),
        (1, 50, 100_000),
        (1, 50, MB),
        (50, 10, 100_000),
    ] {
        let flood = |world: World, _| world.with("heavy", topics, batch, FLOOD).on_topics(topics);
        let mut world = (0..connections).fold(World::new(SMALL_VOLUME).with("app", 3, 16_000, 10 * MB), flood);
        for _ in 0..20 {
            world.run(1);
            let blamed = world.blamed();
            assert!(matches!(blamed, None | Some((Some("heavy"), _))), "{blamed:?}");
        }
        let rate = world.run(20)[0];
        assert!(rate > 9.0, "{topics}, {connections}, {batch}: {rate}");
        assert!(
            matches!(world.blamed(), Some((Some("heavy"), 60..75))),
            "{:?}",
            world.blamed()
        );
    }
}

#[test]
fn quiet_connections_neither_wait_for_a_flood_with_their_client_id_nor_reduce_its_share() {
    let quiet = |world: World, _| world.with("rdkafka", 1, 100, 10_000);
    let world = World::new(SMALL_VOLUME)
        .with("rdkafka", 1, 100_000, FLOOD)
        .with("other", 1, 100_000, FLOOD);
    let mut world = (0..100).fold(world, quiet);
    world.run(20);
    let rates = world.run(20);
    assert!((0.8..1.0).contains(&(rates[0] / rates[1])), "{rates:?}");
    assert!(world.producers[2..].iter().all(|producer| producer.waits == 0));
}

#[test]
fn a_reassignment_leaves_half_of_the_disk_to_producers_and_is_named_in_their_place() {
    let mut world = World::new(SMALL_VOLUME)
        .with("app", 3, 16_000, 12 * MB)
        .with("moved", 10, MB, FLOOD)
        .replicating(Writer::CatchUp);
    world.run(20);
    let rates = world.run(20);
    assert!(rates[0] > 11.9 && rates[1] > 16.0, "{rates:?}");
    assert!(matches!(world.blamed(), Some((None, 50..70))), "{:?}", world.blamed());
    assert_eq!(&*world.backlog.saturation().unwrap().topic, "moved");
}

#[test]
fn a_client_that_floods_all_brokers_is_named_although_each_copies_more_than_it_gets_from_that_client() {
    let mut world = World::new(SMALL_VOLUME)
        .with("heavy", 10, 100_000, FLOOD)
        .with("heavy", 20, 100_000, 18 * MB)
        .replicating(Writer::Follower);
    world.run(30);
    assert!(
        matches!(world.blamed(), Some((Some("heavy"), _))),
        "{:?}",
        world.blamed()
    );
}

#[test]
fn the_busiest_client_is_found_among_thousands() {
    let quiet = |world: World, number: u16| world.with(number.to_string().leak(), 1, 100, 1_000);
    let mut world = (0..1_500)
        .fold(World::new(SMALL_VOLUME), quiet)
        .with("heavy", 1, MB, FLOOD);
    world.run(10);
    assert!(
        matches!(world.blamed(), Some((Some("heavy"), 80..))),
        "{:?}",
        world.blamed()
    );
}
