//! The wall clock jumps, as after a correction by NTP or the restore of a virtual machine, or the process is suspended,
//! as in a sleeping laptop. Clients that are alive must keep their sessions, and dead ones must lose them.

use crate::duration;
use crate::faults::Faults;
use crate::support::client::Client;
use crate::support::groups::join_request;
use crate::support::log::{batch, content, numbered, read_all};
use crate::support::waiting::Deadline;
use crate::support::{Broker, Start, TestFolder};
use ottla_messages::heartbeat_request::HeartbeatRequest;
use ottla_messages::heartbeat_response::HeartbeatResponse;
use ottla_messages::join_group_response::JoinGroupResponse;
use ottla_messages::sync_group_request::SyncGroupRequest;
use ottla_messages::sync_group_response::SyncGroupResponse;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const SESSION_MS: i32 = 1_000;
const UNKNOWN_MEMBER: i16 = 25;
const HOUR_MS: i64 = 3_600_000;
/// Longer than all sessions in this file, and long enough that the broker does not mistake it for a busy machine.
const SUSPENDED: Duration = Duration::from_secs(4);

fn start(folder: &TestFolder, faults: &Faults) -> (Broker, Client) {
    let start = Start::on(&folder.join("data"))
        .set("group.initial.rebalance.delay.ms", "0")
        .set("group.min.session.timeout.ms", "100")
        .set("broker.session.timeout.ms", "1000")
        .set("broker.heartbeat.interval.ms", "100");
    let broker = faults.under(start).start();
    let mut client = broker.client();
    client.create_ready_topic("__consumer_offsets", 1, &[]);
    (broker, client)
}

/// The only member of a stable group.
struct Member {
    group: &'static str,
    id: String,
    generation: i32,
}

impl Member {
    fn join(client: &mut Client, group: &'static str) -> Member {
        let mut request = join_request(group, SESSION_MS);
        let join = || {
            let answer: JoinGroupResponse = client.call(5, &request).unwrap();
            request.member_id = answer.member_id.clone();
            answer
        };
        let joined = Deadline::after(Duration::from_secs(30)).wait_for(join, |answer| answer.error_code == 0);
        let member = Member {
            group,
            id: joined.member_id.to_string(),
            generation: joined.generation_id,
        };
        let sync = SyncGroupRequest {
            group_id: group.into(),
            generation_id: member.generation,
            member_id: joined.member_id,
            ..SyncGroupRequest::default()
        };
        let synced: SyncGroupResponse = client.call(3, &sync).unwrap();
        assert_eq!(synced.error_code, 0);
        member
    }

    fn beat(&self, client: &mut Client) -> i16 {
        let request = HeartbeatRequest {
            group_id: self.group.into(),
            generation_id: self.generation,
            member_id: self.id.as_str().into(),
            ..HeartbeatRequest::default()
        };
        let answer: HeartbeatResponse = client.call(3, &request).unwrap();
        answer.error_code
    }
}

#[test]
fn a_jump_of_the_wall_clock_does_not_change_who_is_a_group_member() {
    let folder = TestFolder::make();
    let faults = Faults::new(folder.path());
    let (broker, mut client) = start(&folder, &faults);
    for jump in [60_000, -HOUR_MS, 365 * 24 * HOUR_MS, 0] {
        let (living, dead) = (Member::join(&mut client, "living"), Member::join(&mut client, "dead"));
        faults.clock_is_off_by_ms(jump);
        let began = Instant::now();
        while began.elapsed() < Duration::from_millis(2 * SESSION_MS as u64) {
            assert_eq!(living.beat(&mut client), 0, "after a jump to {jump} ms");
            std::thread::sleep(Duration::from_millis(SESSION_MS as u64 / 10));
        }
        assert_eq!(dead.beat(&mut client), UNKNOWN_MEMBER, "after a jump to {jump} ms");
        assert_eq!(
            client.create_topic(&format!("t{jump}"), 1, &[]).unwrap(),
            0,
            "the broker is not fenced"
        );
        client.await_leaders().unwrap();
    }
    let (clean, said) = broker.stop();
    assert!(clean && !said.contains("fenced"), "{said}");
}

#[test]
fn group_members_keep_their_session_after_a_long_suspension_of_the_broker() {
    let folder = TestFolder::make();
    let (broker, mut client) = start(&folder, &Faults::new(folder.path()));
    let member = Member::join(&mut client, "g");
    broker.suspended(|| std::thread::sleep(SUSPENDED));
    client.create_ready_topic("t", 1, &[]);
    assert_eq!(member.beat(&mut client), 0);
    let (clean, said) = broker.stop();
    assert!(clean && !said.contains("fenced"), "{said}");
}

/// Request timeout, after which the batch is sent again on another connection, as producers do.
const RETRY_TIMEOUT: Duration = Duration::from_millis(50);

#[test]
fn retries_to_a_suspended_broker_are_written_once_and_in_order() {
    let folder = TestFolder::make();
    let broker = Start::on(&folder.join("data")).start();
    let connect = || {
        let client = broker.client();
        client.stream.set_read_timeout(Some(RETRY_TIMEOUT)).unwrap();
        client
    };
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    let producer = client.init_producer().unwrap();
    let ended = AtomicBool::new(false);
    let sent = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !ended.load(Ordering::Relaxed) {
                broker.suspended(|| std::thread::sleep(3 * RETRY_TIMEOUT));
                std::thread::sleep(RETRY_TIMEOUT);
            }
        });
        let began = Instant::now();
        let mut sent = Vec::new();
        let mut client = connect();
        while began.elapsed() < duration() {
            let sequence = sent.len() as i32;
            let records = batch(&format!("r{sequence}"), 1, 100, numbered(producer, sequence));
            let answer = loop {
                match client.produce("t", 0, records.clone()) {
                    Ok(answer) => break answer,
                    Err(_) => client = connect(),
                }
            };
            sent.push(content(&records));
            let expected = (0, i64::from(sequence));
            if (answer.error_code, answer.base_offset) != expected {
                ended.store(true, Ordering::Relaxed);
                panic!("{answer:?} instead of {expected:?}");
            }
        }
        ended.store(true, Ordering::Relaxed);
        sent
    });
    let read = read_all(&mut client, "t", 0).unwrap();
    let written: Vec<_> = read.batches.into_iter().map(|stored| stored.content).collect();
    assert!(written == sent, "{} were sent, {} are there", sent.len(), written.len());
}
