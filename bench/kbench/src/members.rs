//! Measures rebalances: simulates group members, many per thread and each with its own connection, until all agree.
//!
//! The time runs from the first request of a joining member until all `members` are in the same generation or epoch,
//! have acknowledged that to the coordinator, and hold all partitions between them. With `already=0` all members join
//! at once. With `already=199` and `members=200` one member joins a stable group. The existing members then send a
//! heartbeat at once, so that the heartbeat interval is not measured, and another one every `pause` ms until all agree.

use crate::wire::{Answer, Body, Connection, TIMEOUT, is_on_its_way, retried};
use crate::{Args, cpu, report};
use std::sync::{Condvar, Mutex};
use std::time::{Duration, Instant};

const ILLEGAL_GENERATION: i16 = 22;
const UNKNOWN_MEMBER_ID: i16 = 25;
const REBALANCE_IN_PROGRESS: i16 = 27;
const MEMBER_ID_REQUIRED: i16 = 79;
const SESSION_MS: i32 = 1_800_000;

/// The state that all members report, and whether the measurement is over.
struct Board {
    said: Mutex<Said>,
    changed: Condvar,
    partitions: usize,
    pause: Duration,
}

#[derive(Default)]
struct Said {
    /// Generation or epoch of each member, and its number of partitions.
    members: Vec<(i32, usize)>,
    /// Number of members that should be in the group.
    expected: usize,
    began: Option<Instant>,
    agreed: Option<Instant>,
    over: bool,
}

impl Board {
    fn say(&self, number: usize, generation: i32, held: usize) {
        let mut said = self.said.lock().unwrap();
        if said.members.len() <= number {
            said.members.resize(number + 1, (-1, 0));
        }
        said.members[number] = (generation, held);
        let all: usize = said.members.iter().map(|(_, held)| held).sum();
        let agree = said.members.len() == said.expected
            && generation > 0
            && said
                .members
                .iter()
                .all(|(other, held)| *other == generation && *held > 0)
            && all == self.partitions;
        match agree {
            true => {
                said.agreed = said.agreed.or(Some(Instant::now()));
                self.changed.notify_all();
            }
            false => said.agreed = None,
        }
    }

    /// Lets members join until the group has `members` of them, and waits until all agree. Returns the seconds that
    /// this took.
    fn run(&self, members: usize) -> f64 {
        let mut said = self.said.lock().unwrap();
        (said.expected, said.agreed, said.began) = (members, None, None);
        self.changed.notify_all();
        let (said, late) = self
            .changed
            .wait_timeout_while(said, TIMEOUT, |said| said.agreed.is_none())
            .unwrap();
        assert!(!late.timed_out(), "they never agreed: {:?}", said.members);
        let (began, agreed) = said.began.zip(said.agreed).expect("somebody came");
        (agreed - began).as_secs_f64()
    }

    fn end(&self) {
        self.said.lock().unwrap().over = true;
        self.changed.notify_all();
    }
}

/// The command `rebalance`. `protocol` is `classic` or `consumer`.
pub fn rebalance(a: &Args) {
    let members = a.int("members", 200);
    let already = a.int("already", 199);
    let group = a.text("group", "rebalance");
    let pause = Duration::from_micros((a.num("pause", 2.0) * 1e3) as u64);
    let board = Board {
        said: Mutex::default(),
        changed: Condvar::new(),
        partitions: a.int("partitions", 1000),
        pause,
    };
    let member = |number| Member {
        connection: Connection::open(a),
        group,
        topic: a.topic(),
        number,
        id: id_of(number),
        epoch: 0,
        owned: Vec::new(),
        asked: None,
        due: None,
    };
    let mut all: Vec<Member> = (0..members).map(member).collect();
    Connection::open(a).find_coordinator(group);
    let classic = a.text("protocol", "classic") == "classic";
    let (secs, client_cpu) = std::thread::scope(|scope| {
        let board = &board;
        for mine in all.chunks_mut(members.div_ceil(a.int("threads", 2))) {
            scope.spawn(move || drive(mine, board, classic));
        }
        if already > 0 {
            board.run(already);
        }
        // Lets requests that are still under way finish.
        std::thread::sleep(Duration::from_millis(a.int("settle", 300) as u64));
        let cpu0 = cpu();
        let secs = board.run(members);
        let client_cpu = cpu() - cpu0;
        board.end();
        (secs, client_cpu)
    });
    report(&[("ms", secs * 1e3), ("client_cpu", client_cpu)]);
}

/// Sends the requests of these members and handles the responses until the measurement is over.
fn drive(members: &mut [Member], board: &Board, classic: bool) {
    let mut known = 0;
    loop {
        let (expected, agreed, over) = {
            let said = board.said.lock().unwrap();
            // Waits while the group is stable and nothing changes.
            let resting =
                |said: &mut Said| said.expected == known && said.agreed.is_some() && !said.over || said.expected == 0;
            let quiet = members.iter().all(|member| member.asked.is_none());
            let said = if quiet {
                board.changed.wait_while(said, resting).unwrap()
            } else {
                said
            };
            (said.expected, said.agreed.is_some(), said.over)
        };
        if over {
            return members.iter_mut().for_each(|member| member.leave(classic));
        }
        for member in members
            .iter_mut()
            .filter(|member| member.number < expected && member.asked.is_none())
        {
            if member.number >= known && member.due.is_none() {
                board.said.lock().unwrap().began.get_or_insert_with(Instant::now);
                member.begin(classic);
            } else if known != expected || !agreed && member.due.is_some_and(|due| due <= Instant::now()) {
                member.beat(classic);
            }
        }
        known = expected;
        let mut waiting: Vec<&mut Member> = members.iter_mut().filter(|member| member.asked.is_some()).collect();
        let mut ready: Vec<libc::pollfd> = waiting.iter().map(|member| member.connection.pollfd()).collect();
        unsafe { libc::poll(ready.as_mut_ptr(), ready.len() as libc::nfds_t, 1) };
        for (member, _) in waiting.iter_mut().zip(&ready).filter(|(_, ready)| ready.revents != 0) {
            member.hear(board, classic);
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Asked {
    Join,
    Sync,
    Beat,
}

struct Member<'a> {
    connection: Connection,
    group: &'a str,
    topic: &'a str,
    number: usize,
    id: String,
    /// The epoch, or the generation in classic groups.
    epoch: i32,
    owned: Owned,
    asked: Option<Asked>,
    /// When to send the next heartbeat.
    due: Option<Instant>,
}

impl Member<'_> {
    fn send(&mut self, what: Asked, key: i16, version: i16, body: &Body) {
        let frame = self.connection.frame(key, version, key == BEAT, body);
        self.connection.send(&frame);
        self.asked = Some(what);
    }

    fn begin(&mut self, classic: bool) {
        match classic {
            true => {
                self.id.clear();
                self.join();
            }
            false => self.beat(false),
        }
    }

    fn join(&mut self) {
        self.send(Asked::Join, 11, 5, &join_body(self.group, self.topic, &self.id));
    }

    fn beat(&mut self, classic: bool) {
        match classic {
            true => {
                let body = Body::default().text(self.group).i32(self.epoch).text(&self.id).i16(-1);
                self.send(Asked::Beat, 12, 3, &body);
            }
            false => {
                let body = beat_body(self.group, &self.id, self.epoch, self.topic, &self.owned);
                self.send(Asked::Beat, BEAT, 1, &body);
            }
        }
    }

    fn hear(&mut self, board: &Board, classic: bool) {
        let asked = self.asked.take();
        let mut answer = self.connection.receive(!classic);
        self.due = Some(Instant::now() + board.pause);
        match asked {
            Some(Asked::Join) => match joined(&mut answer, &mut self.id) {
                Ok((generation, all)) => {
                    self.epoch = generation;
                    let shares = share(&all, board.partitions, self.topic);
                    self.send(
                        Asked::Sync,
                        14,
                        3,
                        &sync_body(self.group, generation, &self.id, &shares),
                    );
                }
                Err(MEMBER_ID_REQUIRED) => self.join(),
                Err(error) if is_on_its_way(error) => self.join(),
                Err(error) => panic!("JoinGroup: error {error}"),
            },
            Some(Asked::Sync) => match synced(&mut answer) {
                Ok(held) => board.say(self.number, self.epoch, held),
                Err(REBALANCE_IN_PROGRESS | ILLEGAL_GENERATION) => self.join(),
                Err(error) => panic!("SyncGroup: error {error}"),
            },
            Some(Asked::Beat) if classic => {
                answer.i32();
                match answer.i16() {
                    0 => {}
                    REBALANCE_IN_PROGRESS | ILLEGAL_GENERATION => self.join(),
                    // At the end, members that have already left are unknown.
                    error => assert_eq!(error, UNKNOWN_MEMBER_ID, "Heartbeat"),
                }
            }
            Some(Asked::Beat) => {
                let beat = beaten(&mut answer);
                if is_on_its_way(beat.error) {
                    return self.beat(false);
                }
                assert!(
                    beat.error == 0 || board.said.lock().unwrap().over,
                    "ConsumerGroupHeartbeat: error {}",
                    beat.error
                );
                let moved = beat.assigned.is_some() || beat.epoch != self.epoch;
                self.epoch = beat.epoch;
                self.owned = beat.assigned.unwrap_or(std::mem::take(&mut self.owned));
                // The member must acknowledge a new epoch or assignment to the coordinator before it counts.
                match moved {
                    true => {
                        board.say(self.number, -1, 0);
                        self.beat(false);
                    }
                    false => board.say(
                        self.number,
                        self.epoch,
                        self.owned.iter().map(|(_, own)| own.len()).sum(),
                    ),
                }
            }
            None => {}
        }
    }

    fn leave(&mut self, classic: bool) {
        if self.asked.take().is_some() {
            self.connection.receive(!classic);
        }
        let body = match classic {
            true => Body::default().text(self.group).i32(1).text(&self.id).i16(-1),
            false => beat_body(self.group, &self.id, -1, self.topic, &self.owned),
        };
        match classic {
            true => self.connection.ask(13, 3, false, &body),
            false => self.connection.ask(BEAT, 1, true, &body),
        };
    }
}

fn join_body(group: &str, topic: &str, id: &str) -> Body {
    let topics = Body::default().i16(1).i32(1).text(topic).i32(-1).i32(0).0;
    let body = Body::default()
        .text(group)
        .i32(SESSION_MS)
        .i32(60_000)
        .text(id)
        .i16(-1)
        .text("consumer");
    body.i32(1).text("range").bytes(&topics)
}

/// Reads a JoinGroup v5 response: the generation, and for the leader all member ids.
fn joined(answer: &mut Answer, id: &mut String) -> Result<(i32, Vec<String>), i16> {
    answer.i32();
    let error = answer.i16();
    let generation = answer.i32();
    answer.text();
    answer.text();
    let given = answer.text();
    if !is_on_its_way(error) {
        *id = given;
    }
    match error {
        0 => Ok((generation, members_of(answer))),
        error => Err(error),
    }
}

fn members_of(answer: &mut Answer) -> Vec<String> {
    let n = answer.i32();
    let one = |_| {
        let id = answer.text();
        answer.text();
        answer.bytes();
        id
    };
    (0..n).map(one).collect()
}

/// Assigns partitions round-robin, as the group leader does.
fn share(members: &[String], partitions: usize, topic: &str) -> Vec<(String, Vec<u8>)> {
    let n = members.len();
    let one = |(i, id): (usize, &String)| {
        let own: Vec<i32> = (i..partitions).step_by(n).map(|p| p as i32).collect();
        let body = Body::default().i16(1).i32(1).text(topic).i32(own.len() as i32);
        (id.clone(), own.iter().fold(body, |body, p| body.i32(*p)).i32(-1).0)
    };
    members.iter().enumerate().map(one).collect()
}

fn sync_body(group: &str, generation: i32, id: &str, shares: &[(String, Vec<u8>)]) -> Body {
    let body = Body::default()
        .text(group)
        .i32(generation)
        .text(id)
        .i16(-1)
        .i32(shares.len() as i32);
    shares.iter().fold(body, |body, (id, share)| body.text(id).bytes(share))
}

/// Reads a SyncGroup v3 response and returns the number of assigned partitions.
fn synced(answer: &mut Answer) -> Result<usize, i16> {
    answer.i32();
    match answer.i16() {
        0 => {}
        error => return Err(error),
    }
    answer.i32();
    answer.i16();
    answer.i32();
    answer.text();
    Ok(answer.i32() as usize)
}

/// Member ids are as long as those of Kafka's clients.
fn id_of(number: usize) -> String {
    format!("member-{number:015}")
}

type Owned = Vec<([u8; 16], Vec<i32>)>;

struct Beat {
    error: i16,
    epoch: i32,
    assigned: Option<Owned>,
}

/// API key of ConsumerGroupHeartbeat.
const BEAT: i16 = 68;

/// ConsumerGroupHeartbeat v1. Only the first one has the fields that do not change.
fn beat_body(group: &str, id: &str, epoch: i32, topic: &str, owned: &Owned) -> Body {
    let body = Body::default()
        .compact_text(group)
        .compact_text(id)
        .i32(epoch)
        .compact(0)
        .compact(0);
    let body = match epoch {
        0 => body.i32(60_000).compact(2).compact_text(topic),
        _ => body.i32(-1).compact(0),
    };
    let body = body.compact(0).compact(0).compact(owned.len() as u32 + 1);
    let body = owned.iter().fold(body, |mut body, (topic, partitions)| {
        body.0.extend(topic);
        let body = body.compact(partitions.len() as u32 + 1);
        partitions.iter().fold(body, |body, p| body.i32(*p)).i8(0)
    });
    body.i8(0)
}

fn beaten(answer: &mut Answer) -> Beat {
    answer.i32();
    let error = answer.i16();
    answer.compact_text();
    answer.compact_text();
    let epoch = answer.i32();
    answer.i32();
    let assigned = (answer.i8() >= 0).then(|| {
        let n = answer.compact().max(1) - 1;
        let one = |_| {
            let topic = answer.raw(16).try_into().unwrap();
            let n = answer.compact().max(1) - 1;
            let partitions = (0..n).map(|_| answer.i32()).collect();
            answer.i8();
            (topic, partitions)
        };
        (0..n).map(one).collect()
    });
    Beat { error, epoch, assigned }
}

/// Creates a stable classic group with one member.
pub fn settle_alone(connection: &mut Connection, group: &str, topic: &str) {
    let mut id = String::new();
    loop {
        match joined(
            &mut connection.ask(11, 5, false, &join_body(group, topic, &id)),
            &mut id,
        ) {
            Ok((generation, all)) => {
                let body = sync_body(group, generation, &id, &share(&all, 4, topic));
                let held = synced(&mut connection.ask(14, 3, false, &body));
                return assert!(held.is_ok(), "SyncGroup: {held:?}");
            }
            Err(error) => assert!(
                error == MEMBER_ID_REQUIRED || is_on_its_way(error),
                "JoinGroup: error {error}"
            ),
        }
    }
}

/// Creates a group of the consumer protocol with one member, which gets all partitions.
pub fn join_alone(connection: &mut Connection, group: &str, topic: &str) {
    let mut epoch = 0;
    let mut owned = Vec::new();
    for _ in 0..2 {
        retried(|| {
            let beat = beaten(&mut connection.ask(BEAT, 1, true, &beat_body(group, &id_of(0), epoch, topic, &owned)));
            if beat.error == 0 {
                epoch = beat.epoch;
                owned = beat.assigned.unwrap_or(std::mem::take(&mut owned));
            }
            beat.error
        });
    }
}
