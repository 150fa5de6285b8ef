//! Sequences of events for the members of a group, which the scenarios play.

use crate::client::{Client, GROUP};
use crate::cluster::{Cluster, brokers};
use crate::history::History;
use crate::members::{GROUP_ID, Group, Member, Protocol, SESSION_MS, classic};
use crate::topics::NUMBERS;
use ottla_system::simulated::{net, random};
use ottla_types::ErrorCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// The coordinator loses its followers. A new member must still get its id, and the leave of an old one must still
/// count.
pub async fn come_and_go_without_followers(history: Arc<History>) {
    let group = Group::with(history.clone(), &[Protocol::Eager]);
    let [mut staying, mut leaving, mut new] = ["a", "b", "c"].map(|name| group.member(name, false));
    let Some(coordinator) = tokio::join!(poll_often(&group, &mut staying), poll_often(&group, &mut leaving)).0 else {
        return history.wrong("the group is not stable");
    };
    brokers().iter().for_each(|broker| net::cut(*broker, coordinator as u8));
    sleep(Duration::from_secs(1)).await;
    // The ISR shrinks meanwhile, and no record waits for it.
    for _ in 0..12 {
        classic::heartbeat(&mut staying, coordinator).await;
        classic::heartbeat(&mut leaving, coordinator).await;
        sleep(Duration::from_millis(500)).await;
    }
    group.leave(leaving).await;
    if classic::heartbeat(&mut staying, coordinator).await != Some(ErrorCode::RebalanceInProgress.code()) {
        history.wrong("the leave was ignored");
    }
    net::heal_all();
    poll_often(&group, &mut staying).await;
    brokers().iter().for_each(|broker| net::cut(*broker, coordinator as u8));
    // This leaves an uncommitted record behind.
    let _ = timeout(Duration::from_millis(300), group.commit_all(&mut staying)).await;
    if classic::heartbeat(&mut new, coordinator).await != Some(ErrorCode::MemberIdRequired.code()) {
        history.wrong("the new member has not learned its id");
    }
}

/// Returns the coordinator if the last heartbeat has succeeded.
async fn poll_often(group: &Group, member: &mut Member) -> Option<i32> {
    let until = Instant::now() + Duration::from_secs(20);
    while Instant::now() < until {
        group.poll(member).await;
        sleep(Duration::from_millis(300)).await;
    }
    member.coordinator
}

/// Upgrades a classic group to the consumer protocol many times. The members restart while others are still joining, so
/// most upgrades interrupt a rebalance. In some rounds the coordinator fails, too.
pub async fn upgrade_during_rebalances(cluster: Arc<Cluster>, history: Arc<History>) {
    let group = Group::with(history.clone(), &[Protocol::Consumer]);
    for _ in 0..15 {
        let protocol = if random::once_in(4) {
            Protocol::Eager
        } else {
            Protocol::Cooperative
        };
        let (end, ended) = watch::channel(false);
        let consume = async |name, upgrades| {
            let mut member = start_and_upgrade(&group, protocol, name, upgrades).await;
            group.poll_while(&mut member, || !*ended.borrow()).await;
            group.leave(member).await;
        };
        let check = async {
            tokio::join!(biased; maybe_fail_coordinator(&cluster, &history), sleep(3 * STEP));
            if timeout(Duration::from_secs(60), group.await_owners()).await.is_err() {
                history.waited_for("the upgraded group does not become stable");
            }
            end.send_replace(true);
        };
        tokio::join!(biased; consume("a", true), consume("b", random::once_in(3)), consume("c", false), check);
        // Static members stay until their sessions expire. The next round needs an empty group.
        sleep(Duration::from_millis(SESSION_MS as u64)).await;
    }
    if timeout(Duration::from_secs(60), group.judge()).await.is_err() {
        history.waited_for("the last member of the group does not get all partitions");
    }
}

/// A member starts within this time, and restarts within the same time again.
const STEP: Duration = Duration::from_secs(2);

fn part_of(time: Duration) -> Duration {
    Duration::from_millis(random::below(time.as_millis() as u64))
}

/// Starts a classic member. If it `upgrades`, returns its successor with the consumer protocol.
async fn start_and_upgrade(group: &Group, protocol: Protocol, name: &str, upgrades: bool) -> Member {
    let is_static = random::once_in(2);
    sleep(part_of(STEP)).await;
    let mut member = group.member_with(protocol, name, is_static);
    if !upgrades {
        return member;
    }
    // The process ends at any moment, even while it waits for a response.
    let _ = timeout(part_of(STEP), group.poll_while(&mut member, || true)).await;
    // The connection may still have a request in flight.
    member.client = Client::new(name, NUMBERS.name);
    if !is_static {
        group.leave(member).await;
    }
    group.member_with(Protocol::Consumer, name, is_static)
}

async fn maybe_fail_coordinator(cluster: &Cluster, history: &History) {
    if !random::once_in(4) {
        return;
    }
    sleep(part_of(2 * STEP)).await;
    let node = Client::new("admin", NUMBERS.name).coordinator(GROUP_ID, GROUP).await as u8;
    history.fault(format_args!("coordinator {node} is killed"));
    cluster.kill(node).await;
    sleep(part_of(STEP)).await;
    cluster.start(node);
}
