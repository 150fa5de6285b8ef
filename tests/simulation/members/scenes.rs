//! Fixed sequences of events for classic members, which the scenarios play.

use crate::cluster::brokers;
use crate::history::History;
use crate::members::{Group, Member, Protocol, classic};
use ottla_system::simulated::net;
use ottla_types::ErrorCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The coordinator loses its followers. A new member must still get its id, and the leave of an old one must still
/// count.
pub async fn come_and_go_without_followers(history: Arc<History>) {
    let group = Group::with(history.clone(), &[Protocol::Classic]);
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
    leaving.leave().await;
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
