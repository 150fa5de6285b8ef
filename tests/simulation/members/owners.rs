//! Checks that each partition of a consumer group (KIP-848) has exactly one owner, also right after an upgrade.
//!
//! The checks compare what the members believe. A member that the coordinator has removed does not know that yet, so
//! its claim counts only if the coordinator still lists it.

use crate::client::{Client, GROUP};
use crate::cluster::losses;
use crate::members::{GROUP_ID, Group, Member};
use crate::topics::NUMBERS;
use compact_str::CompactString;
use ottla_messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use ottla_messages::consumer_group_describe_response::{ConsumerGroupDescribeResponse, DescribedGroup};
use ottla_system::simulated::net;
use ottla_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::MutexGuard;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a stable group may take to tell its members about their partitions.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(10);

/// The partitions that a running member reads.
#[derive(Clone)]
pub struct Claim {
    member_id: CompactString,
    partitions: BTreeSet<i32>,
    /// The broker that last answered the member without an error.
    coordinator: i32,
    /// Until this time, the member's session cannot have expired.
    session_end: Instant,
}

impl Claim {
    fn covers(&self, index: i32) -> bool {
        self.partitions.contains(&index) && Instant::now() < self.session_end
    }
}

impl Group {
    /// The claims by the name of their consumer.
    pub(super) fn claims(&self) -> MutexGuard<'_, BTreeMap<String, Claim>> {
        self.claims.lock().expect("no thread panics with this lock")
    }

    /// Stores the partitions of a member whose request has failed. It may have given up some, but has no new ones.
    pub(super) fn reduce_claim(&self, member: &Member) {
        if let Some(claim) = self.claims().get_mut(&member.name) {
            claim.partitions.retain(|index| member.owned.contains_key(index));
        }
    }

    /// Stores the partitions that `coordinator` has just confirmed, and checks that no other member reads one of them.
    pub(super) async fn renew_claim(&self, member: &mut Member, coordinator: i32) {
        let claim = Claim {
            member_id: member.id.clone(),
            partitions: member.owned.keys().copied().collect(),
            coordinator,
            session_end: member.session_end,
        };
        self.claims().insert(member.name.clone(), claim.clone());
        // A request that arrives after its retry reports outdated partitions, and the coordinator believes it.
        if losses() > 0 || net::has_lost_packets() {
            return;
        }
        for index in claim.partitions.iter().copied().filter(|index| claim.covers(*index)) {
            let Some(rival) = self.rival(&claim, index) else {
                continue;
            };
            let members = describe(&mut member.client, coordinator)
                .await
                .map(|group| group.members);
            let is_member = |id| members.iter().flatten().any(|member| member.member_id == id);
            // A rival that was removed and has joined again meanwhile has given up its partitions.
            if is_member(&member.id) && is_member(&rival) && self.rival(&claim, index).as_ref() == Some(&rival) {
                self.history.wrong(format_args!(
                    "{GROUP_ID}, partition {index} has two owners: {} and {rival}",
                    member.id
                ));
            }
        }
    }

    /// Returns another member that reads this partition. A replaced coordinator has outdated assignments, so both
    /// members must use the same one.
    fn rival(&self, claim: &Claim, index: i32) -> Option<CompactString> {
        let is_rival = |other: &&Claim| {
            other.member_id != claim.member_id && other.coordinator == claim.coordinator && other.covers(index)
        };
        self.claims()
            .values()
            .find(is_rival)
            .map(|other| other.member_id.clone())
    }

    /// Waits until each partition has an owner, and reports a group that stays stable without that. Call it when the
    /// members no longer come and go.
    pub(super) async fn await_owners(&self) {
        let mut client = Client::new("observer", NUMBERS.name);
        let mut stable_since = Instant::now();
        loop {
            sleep(Duration::from_millis(300)).await;
            let coordinator = client.coordinator(GROUP_ID, GROUP).await;
            let group = describe(&mut client, coordinator).await.unwrap_or_default();
            // In a classic group, the assignment is up to the members.
            if group.error_code == ErrorCode::GroupIdNotFound.code() || losses() > 0 {
                return;
            }
            if group.group_state != "Stable" {
                stable_since = Instant::now();
                continue;
            }
            let has_owner = |index: &i32| self.claims().values().any(|claim| claim.covers(*index));
            let Some(index) = (0..NUMBERS.partitions).find(|index| !has_owner(index)) else {
                return;
            };
            if stable_since.elapsed() > HANDOVER_TIMEOUT {
                return self
                    .history
                    .wrong(format_args!("{GROUP_ID} is stable, but partition {index} has no owner"));
            }
        }
    }
}

async fn describe(client: &mut Client, coordinator: i32) -> Option<DescribedGroup> {
    let request = ConsumerGroupDescribeRequest {
        group_ids: vec![GROUP_ID.into()],
        ..Default::default()
    };
    let mut response: ConsumerGroupDescribeResponse = client.ask(coordinator, &request, 1).await.ok()?;
    response.groups.pop()
}
