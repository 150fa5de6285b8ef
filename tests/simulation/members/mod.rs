//! A consumer group whose members join, hang and leave, with either protocol. Each owner of a partition must continue
//! at the last commit of its predecessor, and a replaced owner must not commit any more. `owners.rs` checks
//! that each partition has exactly one owner.

mod classic;
mod commits;
mod consumer;
mod owners;
pub mod scenes;

use crate::client::{Client, GROUP};
use crate::committers::{commit_request, fetch_offset, send_commit};
use crate::history::History;
use crate::members::commits::Commits;
use crate::members::owners::Claim;
use crate::topics::NUMBERS;
use compact_str::CompactString;
use ottla_system::simulated::random;
use ottla_types::{ErrorCode, Uuid};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const GROUP_ID: &str = "members";
/// The brokers have the same timeout for the consumer protocol.
const SESSION_MS: i32 = 3_000;
const REBALANCE_MS: i32 = 4_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Protocol {
    /// The classic protocol. The member gives up all its partitions before each rebalance.
    Eager,
    /// The classic protocol. The member gives up only those partitions that its next assignment lacks (KIP-429).
    Cooperative,
    Consumer,
}

/// The consumer group of a run, with the state that the checker needs about all its members.
pub struct Group {
    history: Arc<History>,
    /// Each new member picks one of these.
    protocols: &'static [Protocol],
    /// One for each partition of `NUMBERS`.
    commits: Vec<Mutex<Commits>>,
    claims: Mutex<BTreeMap<String, Claim>>,
}

/// One consumer, from its start to its end.
struct Member {
    /// Its successor after a restart has the same name.
    name: String,
    client: Client,
    protocol: Protocol,
    /// `None` after a request has failed.
    coordinator: Option<i32>,
    id: CompactString,
    instance: Option<CompactString>,
    /// The generation or member epoch. 0 if it has to join.
    epoch: i32,
    /// Whether a cooperative member has to join again. It keeps its epoch and its partitions until then.
    must_rejoin: bool,
    /// Until this time, its session cannot have expired.
    session_end: Instant,
    /// From its last assignment by the consumer protocol.
    topic_id: Uuid,
    /// Its partitions, each with the offset that it has last fetched or committed.
    owned: BTreeMap<i32, Option<i64>>,
}

impl Group {
    pub fn new(history: Arc<History>) -> Arc<Group> {
        let protocols: &[Protocol] = match random::below(6) {
            0 => &[Protocol::Eager],
            1 => &[Protocol::Cooperative],
            2 => &[Protocol::Consumer],
            3 => &[Protocol::Eager, Protocol::Consumer],
            _ => &[Protocol::Cooperative, Protocol::Consumer],
        };
        Group::with(history, protocols)
    }

    fn with(history: Arc<History>, protocols: &'static [Protocol]) -> Arc<Group> {
        Arc::new(Group {
            history,
            protocols,
            commits: (0..NUMBERS.partitions).map(|_| Mutex::default()).collect(),
            claims: Mutex::default(),
        })
    }

    /// Runs three consumers. After `stop` they no longer come and go, and end when each partition has an owner.
    pub async fn run(self: Arc<Self>, stop: watch::Receiver<bool>) {
        let (end, ended) = watch::channel(false);
        let consume = async |name| {
            let mut member = self.come_and_go(name, &stop).await;
            self.poll_while(&mut member, || !*ended.borrow()).await;
        };
        let check = async {
            let _ = stop.clone().wait_for(|stop| *stop).await;
            self.await_owners().await;
            end.send_replace(true);
        };
        tokio::join!(biased; consume("m0"), consume("m1"), consume("m2"), check);
    }

    /// Runs one consumer after the other under this name, and returns the last one.
    async fn come_and_go(&self, name: &str, stop: &watch::Receiver<bool>) -> Member {
        let is_static = random::once_in(3);
        let mut member = self.member(name, is_static);
        while !*stop.borrow() {
            self.poll(&mut member).await;
            match random::below(90) {
                0 => member = self.member(name, is_static),
                1 => {
                    self.leave(member).await;
                    member = self.member(name, is_static);
                }
                2 => {
                    // It may be replaced meanwhile, and does not know that when it commits.
                    sleep(Duration::from_millis(random::below(3 * SESSION_MS as u64))).await;
                    self.commit_all(&mut member).await;
                }
                _ => sleep(Duration::from_millis(random::below(600))).await,
            }
        }
        member
    }

    async fn poll_while(&self, member: &mut Member, condition: impl Fn() -> bool) {
        while condition() {
            self.poll(member).await;
            sleep(Duration::from_millis(random::below(600))).await;
        }
    }

    /// Lets a last member take over all partitions, and checks all commits.
    pub async fn judge(&self) {
        let mut member = self.member("last", false);
        while self.poll(&mut member).await < NUMBERS.partitions {
            sleep(Duration::from_millis(300)).await;
        }
        self.leave(member).await;
        for index in 0..NUMBERS.partitions {
            for violation in self.commits(index).violations() {
                self.history
                    .wrong(format_args!("{GROUP_ID}, partition {index}: {violation}"));
            }
        }
    }

    fn member(&self, name: &str, is_static: bool) -> Member {
        let protocol = self.protocols[random::below(self.protocols.len() as u64) as usize];
        self.member_with(protocol, name, is_static)
    }

    /// Starts a consumer. Its predecessor with the same name has ended.
    fn member_with(&self, protocol: Protocol, name: &str, is_static: bool) -> Member {
        self.claims().remove(name);
        self.history
            .note(format_args!("{name} starts: {protocol:?}, static: {is_static}"));
        Member {
            name: name.into(),
            client: Client::new(name, NUMBERS.name),
            protocol,
            coordinator: None,
            id: match protocol {
                Protocol::Eager | Protocol::Cooperative => CompactString::default(),
                Protocol::Consumer => format!("{name}-{}", self.history.writers()).into(),
            },
            instance: is_static.then(|| name.into()),
            epoch: 0,
            must_rejoin: false,
            session_end: Instant::now(),
            topic_id: Uuid::default(),
            owned: BTreeMap::new(),
        }
    }

    fn commits(&self, index: i32) -> MutexGuard<'_, Commits> {
        self.commits[index as usize]
            .lock()
            .expect("no thread panics with this lock")
    }

    /// Joins or sends a heartbeat, and commits. Returns the number of acknowledged commits.
    async fn poll(&self, member: &mut Member) -> i32 {
        let coordinator = match member.coordinator.take() {
            Some(known) => known,
            None => member.client.coordinator(GROUP_ID, GROUP).await,
        };
        let sent_at = Instant::now();
        let code = match member.protocol {
            Protocol::Eager | Protocol::Cooperative => classic::heartbeat(member, coordinator).await,
            Protocol::Consumer => consumer::heartbeat(member, coordinator).await,
        };
        let Member { id, epoch, owned, .. } = &member;
        self.history.note(format_args!(
            "member {id}: {code:?} from {coordinator}, epoch {epoch}, owns {owned:?}"
        ));
        if code == Some(ErrorCode::UnknownServerError.code()) {
            self.history.wrong(format_args!("member {id} gets a fatal error"));
        }
        if code != Some(0) {
            self.reduce_claim(member);
            return 0;
        }
        member.session_end = sent_at + Duration::from_millis(SESSION_MS as u64);
        self.renew_claim(member, coordinator).await;
        // A former coordinator may have old offsets, but not the one that has just confirmed the epoch.
        member.coordinator = Some(coordinator);
        for (index, position) in member.owned.iter_mut().filter(|(_, position)| position.is_none()) {
            *position = fetch_offset(&mut member.client, coordinator, GROUP_ID, *index).await;
        }
        self.commit_all(member).await
    }

    async fn commit_all(&self, member: &mut Member) -> i32 {
        let mut acknowledged = 0;
        for (index, position) in &mut member.owned {
            let (Some(previous), Some(coordinator)) = (*position, member.coordinator) else {
                continue;
            };
            let offset = self.commits(*index).begin(previous);
            let mut request = commit_request(GROUP_ID, offset);
            request.topics[0].partitions[0].partition_index = *index;
            request.member_id = member.id.clone();
            request.group_instance_id = member.instance.clone();
            request.generation_id_or_member_epoch = member.epoch;
            let code = send_commit(&mut member.client, coordinator, &request).await;
            self.history.note(format_args!(
                "member {} commits {offset} to {index}: {code:?}",
                member.id
            ));
            self.commits(*index).end(offset, code);
            if code != Some(0) {
                break;
            }
            *position = Some(offset);
            acknowledged += 1;
        }
        acknowledged
    }

    async fn leave(&self, mut member: Member) {
        self.claims().remove(&member.name);
        let coordinator = member.client.coordinator(GROUP_ID, GROUP).await;
        match member.protocol {
            Protocol::Eager | Protocol::Cooperative => classic::leave(member, coordinator).await,
            Protocol::Consumer => consumer::leave(member, coordinator).await,
        }
    }
}

impl Member {
    /// Keeps the positions of the partitions that it already owns.
    fn assign(&mut self, partitions: impl Iterator<Item = i32>) {
        let position = |index| self.owned.get(&index).copied().flatten();
        self.owned = partitions.map(|index| (index, position(index))).collect();
    }

    fn prepare_to_join(&mut self) {
        self.epoch = 0;
        self.owned.clear();
    }
}
