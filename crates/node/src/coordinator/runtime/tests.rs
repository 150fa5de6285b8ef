use super::*;
use crate::quorum::testing::{DIRECTORY, Folder};
use crate::replication::brokers::Brokers;
use crate::replication::partition::{FetchIsolation, Follower, Quirks, ReadRequest};
use crate::replication::session::FetchPartition;
use bytes::Bytes;
use ottla_decisions::machine::Ticket;
use ottla_decisions::metadata;
use ottla_disk::log::{Log, LogLocation, LogSettings};
use ottla_messages::wire::DecodeError;
use ottla_messages::writer::Writer;
use ottla_records::batch::batches;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_system as system;
use ottla_system::JoinHandle;
use ottla_types::clock::{ManualClock, Uptime};
use ottla_types::{NodeId, Uuid};
use std::future::Future;
use std::task::Poll;

/// A coordinator that adds up numbers.
#[derive(Default)]
struct Sum {
    total: i64,
}

enum Ask {
    /// Adds a number. The second value is the additional size of its record.
    Add(i64, usize),
    Total,
    /// Sets a timer that is due immediately, and adds the number when it expires.
    AddSoon(i64),
    /// Adds the number after a background task.
    AddLater(i64),
    /// Sets a timer that is due immediately and always sets itself again.
    Spin,
    /// Sets this many timers that are due immediately. Each takes a millisecond and adds one.
    Toil(i64),
    Panic,
}

/// A record with this number makes `apply` panic.
const POISON: i64 = -1;
const SPINNING: i64 = -2;
/// Timers of `Toil` have numbers below this one.
const TOILING: i64 = -1_000;

struct Added(i64, usize);

impl Written for Added {
    fn write(&self, writer: &mut Writer) -> (usize, bool) {
        writer.i64(self.0);
        (0..self.1).for_each(|_| writer.i8(0));
        (0, true)
    }

    fn decode(_: Bytes, value: Option<Bytes>) -> Result<Option<Added>, DecodeError> {
        let value = value.unwrap();
        let number = value.first_chunk().ok_or(DecodeError::Truncated)?;
        let number = i64::from_be_bytes(*number);
        Ok(Some(Added(number, value.len() - 8)))
    }
}

impl Machine for Sum {
    type Command = Ask;
    type Reply = i64;
    type Record = Added;
    type Timer = i64;
    type World = ();
    type Event = ();

    fn decide(&mut self, (): &(), ticket: Ticket, command: Ask) -> Decision<Sum> {
        match command {
            Ask::Add(number, padding) => Decision::none()
                .record(Added(number, padding))
                .reply(ticket, self.total + number),
            Ask::Total => Decision::none().reply(ticket, self.total),
            Ask::AddSoon(number) => Decision::none()
                .timer(number, Uptime::default())
                .reply(ticket, self.total),
            Ask::AddLater(number) => {
                let mut decision = Decision::none().reply(ticket, self.total);
                decision.jobs.push(Box::new(move || Ask::Add(number, 0)));
                decision
            }
            Ask::Spin => Decision::none()
                .timer(SPINNING, Uptime::default())
                .reply(ticket, self.total),
            Ask::Toil(times) => {
                let timers = (1..=times).map(|time| (TOILING - time, Some(Uptime::default())));
                Decision {
                    timers: timers.collect(),
                    ..Decision::none().reply(ticket, self.total)
                }
            }
            Ask::Panic => panic!("as it was asked to"),
        }
    }

    fn expire(&mut self, (): &(), number: i64) -> Decision<Sum> {
        match number {
            SPINNING => Decision::none().timer(SPINNING, Uptime::default()),
            ..TOILING => {
                std::thread::sleep(Duration::from_millis(1));
                Decision::none().record(Added(1, 0))
            }
            _ => Decision::none().record(Added(number, 0)),
        }
    }

    fn apply(&mut self, record: &Added) {
        assert_ne!(record.0, POISON);
        self.total += record.0;
    }

    fn loaded(&mut self, (): &()) -> Decision<Sum> {
        Decision::none()
    }
}

const NOW: i64 = 1_000;
const FOR_EVER: Linger = Linger::For(Duration::from_secs(1 << 20));

fn partition(folder: &Folder, topic_id: Uuid) -> Arc<Partition> {
    let place = LogLocation::alone(folder.path().join("sums-0"), "sums", 0, topic_id);
    let log = Arc::new(Log::create(place, Arc::default(), NOW).unwrap());
    let brokers = Arc::new(Brokers::new(1, Arc::new(ManualClock::at(NOW))));
    Arc::new(Partition::new("sums".into(), topic_id, 0, log, brokers))
}

/// Broker 1 leads the partition, and all replicas are in sync.
fn lead(partition: &Partition, leader_epoch: LeaderEpoch, replicas: &[NodeId]) {
    let directories = vec![DIRECTORY; replicas.len()];
    partition.follow_metadata(&metadata::Partition {
        leader: 1,
        leader_epoch,
        ..metadata::Partition::new(0, replicas.to_vec(), directories, replicas.to_vec())
    });
}

struct Scene {
    coordinators: Arc<Coordinators<Sum>>,
    partition: Arc<Partition>,
    _folder: Folder,
}

impl Scene {
    async fn with(linger: Linger) -> Scene {
        let folder = Folder::empty();
        let partition = partition(&folder, Uuid::ONE);
        let maker = CoordinatorFactory {
            machine: Box::new(Sum::default),
            world: Box::new(|_| ()),
            report: Box::new(drop),
            compression: Compression::NONE,
            linger,
            time_limit: Duration::from_secs(1 << 20),
            jobs: 1,
            load_bytes: 1 << 20,
        };
        let scene = Scene {
            coordinators: Coordinators::new(maker, Arc::new(ManualClock::at(NOW))),
            partition,
            _folder: folder,
        };
        scene.lead(1);
        scene.coordinators.elected(scene.partition.clone(), 1);
        scene.total().await;
        scene
    }

    fn lead(&self, leader_epoch: LeaderEpoch) {
        lead(&self.partition, leader_epoch, &[1]);
    }

    /// Makes the log refuse larger batches.
    fn refuse_beyond(&self, segment_bytes: u32) {
        let mut settings = (*self.partition.log().settings()).clone();
        settings.segment_bytes = segment_bytes;
        self.partition.state().log.set_settings(Arc::new(settings));
    }

    /// Sets the size at which the coordinator closes a batch.
    fn allow(&self, max_message_bytes: u32) {
        let mut settings = LogSettings::default();
        settings.batches.max_message_bytes = max_message_bytes;
        self.partition.log().set_settings(Arc::new(settings));
    }

    /// Sends a command. It has reached the coordinator when this returns.
    async fn ask(&self, command: Ask) -> JoinHandle<Result<i64, ErrorCode>> {
        let coordinators = self.coordinators.clone();
        let mut answer = Box::pin(async move { coordinators.run(0, command).await });
        let first = std::future::poll_fn(|cx| Poll::Ready(answer.as_mut().poll(cx))).await;
        system::spawn(async move {
            match first {
                Poll::Ready(answered) => answered,
                Poll::Pending => answer.await,
            }
        })
    }

    /// The sum, once the coordinator is loaded.
    async fn total(&self) -> i64 {
        loop {
            match self.coordinators.run(0, Ask::Total).await {
                Ok(total) => return total,
                Err(_) => tokio::task::yield_now().await,
            }
        }
    }

    /// Number of records in each batch of the log.
    fn batches(&self) -> Vec<i32> {
        let log = self.partition.log();
        let slice = log.read(0, 1 << 20, true, log.end_offset()).unwrap();
        let bytes = slice.bytes().unwrap();
        batches(&bytes).map(|batch| batch.header.count).collect()
    }
}

async fn told(answers: Vec<JoinHandle<Result<i64, ErrorCode>>>) -> Vec<Result<i64, ErrorCode>> {
    let mut told = Vec::new();
    for answer in answers {
        told.push(answer.await.unwrap());
    }
    told
}

#[tokio::test]
async fn concurrent_commands_share_a_batch_unless_the_linger_time_is_zero() {
    for (linger, expected) in [
        (Linger::of_ms(-1), vec![3]),
        (Linger::of_ms(5), vec![3]),
        (Linger::of_ms(0), vec![1, 1, 1]),
    ] {
        let scene = Scene::with(linger).await;
        let answers = vec![
            scene.ask(Ask::Add(1, 0)).await,
            scene.ask(Ask::Add(2, 0)).await,
            scene.ask(Ask::Add(4, 0)).await,
        ];
        assert_eq!(told(answers).await, [Ok(1), Ok(3), Ok(7)], "{linger:?}");
        assert_eq!(scene.batches(), expected, "{linger:?}");
    }
}

#[tokio::test]
async fn a_reply_that_is_picked_up_late_has_the_epoch_of_its_own_coordinator() {
    let scene = Scene::with(Linger::of_ms(1)).await;
    let mut asking = pin!(scene.coordinators.run_with_epoch(0, Ask::Add(1, 0)));
    let first = std::future::poll_fn(|cx| Poll::Ready(asking.as_mut().poll(cx))).await;
    assert!(first.is_pending());
    assert_eq!(scene.total().await, 1);
    scene.lead(2);
    scene.coordinators.elected(scene.partition.clone(), 2);
    assert_eq!(asking.await, Ok((1, 1)));
}

#[tokio::test]
async fn answers_wait_until_their_records_are_appended() {
    let scene = Scene::with(FOR_EVER).await;
    let answers = vec![scene.ask(Ask::Add(1, 0)).await, scene.ask(Ask::Total).await];
    tokio::task::yield_now().await;
    assert!(answers.iter().all(|answer| !answer.is_finished()));
    assert_eq!(scene.batches(), [0_i32; 0]);
    scene.allow(200);
    let next = scene.ask(Ask::Add(2, 100)).await;
    assert_eq!(told(answers).await, [Ok(1), Ok(1)], "what has no room closes the batch");
    assert_eq!(scene.batches(), [1]);
    assert!(!next.is_finished(), "and begins the next");
}

#[tokio::test]
async fn a_failed_append_fails_waiting_commands_and_reloads_the_coordinator() {
    let scene = Scene::with(FOR_EVER).await;
    scene.allow(400);
    let first = vec![scene.ask(Ask::Add(1, 100)).await, scene.ask(Ask::Total).await];
    let second = vec![
        scene.ask(Ask::Add(2, 200)).await,
        scene.ask(Ask::Total).await,
        scene.ask(Ask::Add(4, 0)).await,
    ];
    scene.allow(100);
    scene.refuse_beyond(100);
    // The third command does not fit into the second batch, so that is closed. The log refuses it, and the coordinator
    // is discarded with all waiting commands.
    let third = scene.ask(Ask::Add(8, 0)).await;
    assert_eq!(told(first).await, [Ok(1), Ok(1)]);
    assert_eq!(told(second).await, [Err(ErrorCode::NotCoordinator); 3]);
    assert_eq!(told(vec![third]).await, [Err(ErrorCode::NotCoordinator)]);
    assert_eq!(scene.total().await, 1, "as the log has it");
    assert_eq!(scene.batches(), [1]);
    scene.refuse_beyond(1 << 20);
    let fourth = scene.ask(Ask::Add(16, 0)).await;
    let fifth = scene.ask(Ask::Add(32, 20)).await;
    assert_eq!(told(vec![fourth]).await, [Ok(17)]);
    assert!(!fifth.is_finished());
    assert_eq!(scene.batches(), [1, 1]);
}

#[tokio::test]
async fn a_batch_is_closed_even_if_its_first_request_is_cancelled() {
    let scene = Scene::with(Linger::WhileBusy).await;
    let mut asking = Box::pin(scene.coordinators.run(0, Ask::Add(1, 0)));
    let first = std::future::poll_fn(|cx| Poll::Ready(asking.as_mut().poll(cx))).await;
    assert!(first.is_pending());
    drop(asking);
    let answers = vec![scene.ask(Ask::Total).await];
    assert_eq!(told(answers).await, [Ok(1)]);
    assert_eq!(scene.batches(), [1]);
}

#[tokio::test]
async fn a_coordinator_that_lost_leadership_appends_nothing_until_it_is_elected_again() {
    let scene = Scene::with(Linger::WhileBusy).await;
    let answers = vec![scene.ask(Ask::Add(1, 0)).await, scene.ask(Ask::Add(2, 0)).await];
    scene.lead(2);
    assert_eq!(told(answers).await, [Err(ErrorCode::NotCoordinator); 2]);
    let later = scene.coordinators.run(0, Ask::Total).await;
    assert_eq!(later, Err(ErrorCode::NotCoordinator));
    assert_eq!(scene.batches(), [0_i32; 0]);
    scene.coordinators.elected(scene.partition.clone(), 2);
    assert_eq!(scene.total().await, 0);
}

#[tokio::test]
async fn a_coordinator_whose_log_awaits_a_repair_returns_in_the_same_leader_epoch() {
    let scene = Scene::with(Linger::of_ms(0)).await;
    scene.coordinators.run(0, Ask::Add(1, 0)).await.unwrap();
    let log = scene.partition.log();
    log.request_replay(0).unwrap();
    lead(&scene.partition, 1, &[1, 2]);
    scene.coordinators.run(0, Ask::Add(2, 0)).await.unwrap_err();
    log.replay_producers(NOW).unwrap();
    assert_eq!(scene.total().await, 1);
}

#[tokio::test]
async fn requests_waiting_for_a_batch_fail_when_the_coordinator_resigns() {
    let scene = Scene::with(FOR_EVER).await;
    let answer = scene.ask(Ask::Add(1, 0)).await;
    scene.coordinators.resigned(0);
    assert_eq!(told(vec![answer]).await, [Err(ErrorCode::NotCoordinator)]);
    assert_eq!(scene.batches(), [0_i32; 0]);
}

#[tokio::test]
async fn records_written_by_timers_share_a_batch_with_those_of_commands() {
    let scene = Scene::with(FOR_EVER).await;
    assert_eq!(scene.coordinators.run(0, Ask::AddSoon(1)).await, Ok(0));
    // The timer is due, so it runs before the next command.
    tokio::task::yield_now().await;
    let answer = scene.ask(Ask::Add(2, 0)).await;
    scene.allow(200);
    let next = scene.ask(Ask::Add(4, 100)).await;
    assert_eq!(told(vec![answer]).await, [Ok(3)]);
    assert_eq!(scene.batches(), [2]);
    assert!(!next.is_finished());
}

#[tokio::test]
async fn a_timer_that_is_always_due_does_not_block_requests() {
    let scene = Scene::with(Linger::WhileBusy).await;
    assert_eq!(scene.coordinators.run(0, Ask::Spin).await, Ok(0));
    tokio::task::yield_now().await;
    assert_eq!(scene.coordinators.run(0, Ask::Add(1, 0)).await, Ok(1));
}

#[tokio::test]
async fn requests_are_answered_while_many_timers_expire() {
    let scene = Scene::with(Linger::WhileBusy).await;
    assert_eq!(scene.coordinators.run(0, Ask::Toil(200)).await, Ok(0));
    tokio::task::yield_now().await;
    assert!(scene.total().await < 200);
    while scene.total().await < 200 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn the_coordinator_processes_the_result_of_a_background_task() {
    let scene = Scene::with(Linger::WhileBusy).await;
    assert_eq!(scene.coordinators.run(0, Ask::AddLater(3)).await, Ok(0));
    while scene.total().await != 3 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_coordinator_that_panics_is_reloaded_and_waiting_requests_fail() {
    let scene = Scene::with(FOR_EVER).await;
    scene.allow(200);
    let first = scene.ask(Ask::Add(1, 100)).await;
    let second = scene.ask(Ask::Add(2, 100)).await;
    assert_eq!(told(vec![first]).await, [Ok(1)]);
    assert_eq!(
        scene.coordinators.run(0, Ask::Panic).await,
        Err(ErrorCode::UnknownServerError)
    );
    assert_eq!(told(vec![second]).await, [Err(ErrorCode::NotCoordinator)]);
    assert_eq!(scene.total().await, 1, "as the log has it");
    let poison = scene.coordinators.run(0, Ask::Add(POISON, 0)).await;
    assert_eq!(poison, Err(ErrorCode::UnknownServerError), "nor can it be applied");
    assert_eq!(scene.total().await, 1);
}

#[tokio::test]
async fn invalid_records_are_skipped_when_a_coordinator_loads() {
    let scene = Scene::with(Linger::WhileBusy).await;
    let mut batch = BatchBuilder::new(BatchSpec::default());
    for value in [
        &1_i64.to_be_bytes()[..],
        b"short",
        &POISON.to_be_bytes(),
        &2_i64.to_be_bytes(),
    ] {
        batch.push(NOW, Some(b""), Some(value), &[]);
    }
    let bytes = batch.finish(Compression::NONE);
    scene
        .partition
        .append_own(&bytes, &AppendOptions::coordinator(1), NOW)
        .unwrap();
    scene.lead(2);
    scene.coordinators.elected(scene.partition.clone(), 2);
    assert_eq!(scene.total().await, 3);
}

#[tokio::test]
async fn a_damaged_batch_does_not_prevent_loading_the_records_of_other_batches() {
    // The length of the second batch is too small, a bit too large, or larger than the file.
    for length in [0_i32, 60, 100, 200, i32::MAX] {
        let scene = Scene::with(Linger::of_ms(0)).await;
        for number in [1, 2, 4, 8] {
            scene.coordinators.run(0, Ask::Add(number, 0)).await.unwrap();
        }
        let path = scene.partition.log().path().join("00000000000000000000.log");
        let file = std::fs::File::options().write(true).open(path).unwrap();
        let size = file.metadata().unwrap().len() / 4;
        std::os::unix::fs::FileExt::write_all_at(&file, &length.to_be_bytes(), size + 8).unwrap();
        scene.lead(2);
        scene.coordinators.elected(scene.partition.clone(), 2);
        assert_eq!(scene.total().await, 13, "length {length}");
        scene.coordinators.run(0, Ask::Add(16, 0)).await.unwrap();
        scene.lead(3);
        scene.coordinators.elected(scene.partition.clone(), 3);
        assert_eq!(scene.total().await, 29, "length {length}");
    }
}

#[tokio::test]
async fn a_recreated_coordinator_topic_may_have_a_lower_leader_epoch() {
    let scene = Scene::with(Linger::WhileBusy).await;
    scene.coordinators.run(0, Ask::Add(1, 0)).await.unwrap();
    let folder = Folder::empty();
    let partition = partition(&folder, DIRECTORY);
    lead(&partition, 0, &[1]);
    scene.coordinators.elected(partition, 0);
    assert_eq!(scene.total().await, 0);
}

#[tokio::test]
async fn a_blocked_tokio_runtime_does_not_delay_requests_of_other_runtimes() {
    let scene = Scene::with(Linger::WhileBusy).await;
    let busy = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .build()
        .unwrap();
    let (begun, is_begun) = tokio::sync::oneshot::channel();
    let (let_go, held) = std::sync::mpsc::channel::<()>();
    let coordinators = scene.coordinators.clone();
    busy.spawn(async move {
        let mut asked = std::pin::pin!(coordinators.run(0, Ask::Add(1, 0)));
        // The command is in a batch now. Then this thread is blocked, so that this task cannot close the batch.
        std::future::poll_fn(|cx| Poll::Ready(asked.as_mut().poll(cx).is_pending())).await;
        begun.send(()).unwrap();
        let _ = held.recv();
    });
    is_begun.await.unwrap();
    let total = tokio::time::timeout(Duration::from_secs(10), scene.total()).await;
    drop(let_go);
    busy.shutdown_background();
    assert_eq!(total, Ok(1));
}

#[tokio::test]
async fn answers_wait_until_all_in_sync_replicas_have_the_records() {
    let scene = Scene::with(Linger::WhileBusy).await;
    lead(&scene.partition, 1, &[1, 2]);
    let added = scene.ask(Ask::Add(5, 0)).await;
    let total = scene.ask(Ask::Total).await;
    while scene.partition.log().end_offset() < 1 && !added.is_finished() {
        tokio::task::yield_now().await;
    }
    assert!(!added.is_finished() && !total.is_finished());
    for offset in [0, 1] {
        assert!(!added.is_finished() && !total.is_finished());
        let reading = ReadRequest {
            wanted: FetchPartition {
                offset,
                log_start_offset: 0,
                max_bytes: 1 << 20,
                current_leader_epoch: 1,
                last_fetched_epoch: -1,
                report: None,
            },
            max_bytes: 1 << 20,
            at_least_one: true,
            upto: FetchIsolation::LogEnd,
            any_replica: false,
            quirks: Quirks::None,
            follower: Some(Follower {
                id: 2,
                broker_epoch: -1,
            }),
            reports: true,
        };
        scene.partition.read(&reading).unwrap();
    }
    assert_eq!(told(vec![added, total]).await, [Ok(5), Ok(5)]);
}

#[tokio::test]
async fn timers_wait_while_too_few_replicas_are_in_sync_so_that_reads_continue() {
    let scene = Scene::with(Linger::WhileBusy).await;
    let settings = LogSettings {
        min_insync_replicas: 2,
        ..LogSettings::default()
    };
    scene.partition.state().log.set_settings(Arc::new(settings));
    scene.partition.follow_metadata(&metadata::Partition {
        leader_epoch: 1,
        ..metadata::Partition::new(0, vec![1, 2], vec![DIRECTORY; 2], vec![1])
    });
    assert_eq!(scene.coordinators.run(0, Ask::AddSoon(5)).await, Ok(0));
    for _ in 0..10 {
        tokio::task::yield_now().await;
        assert_eq!(scene.coordinators.run(0, Ask::Total).await, Ok(0));
    }
    scene.lead(1);
    while scene.total().await != 5 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_read_does_not_wait_for_records_that_too_few_replicas_are_left_to_commit() {
    let scene = Scene::with(Linger::WhileBusy).await;
    lead(&scene.partition, 1, &[1, 2]);
    let added = scene.ask(Ask::Add(5, 0)).await;
    while scene.partition.log().end_offset() < 1 {
        tokio::task::yield_now().await;
    }
    scene.partition.state().log.set_settings(Arc::new(LogSettings {
        min_insync_replicas: 2,
        ..LogSettings::default()
    }));
    scene.partition.follow_metadata(&metadata::Partition {
        leader_epoch: 1,
        partition_epoch: 9,
        ..metadata::Partition::new(0, vec![1, 2], vec![DIRECTORY; 2], vec![1])
    });
    let at_once = timeout(Duration::ZERO, scene.coordinators.run(0, Ask::Total)).await;
    assert_eq!(at_once, Ok(Err(ErrorCode::CoordinatorNotAvailable)));
    assert_eq!(told(vec![added]).await, [Err(ErrorCode::CoordinatorNotAvailable)]);
}
