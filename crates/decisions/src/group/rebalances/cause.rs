//! Why a group rebalances, and because of which member.

use crate::group::streams::StreamsTimer;
use crate::group::{Command, Timer, consumer};
use compact_str::CompactString;
use ottla_messages::leave_group_request::MemberIdentity;
use ottla_types::clock::Uptime;

/// Texts from clients are cut to this length, so that a cause has a bounded size.
const MAX_TEXT_BYTES: usize = 255;

/// What has started a rebalance, or has changed the group during one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reason {
    Joined,
    /// A client has left without a reason and joins again, without having restarted. Only Java's classic consumer
    /// says that it has not polled in time. The others show it in this way.
    Returned,
    #[default]
    Left,
    PollTimeout,
    SessionTimeout,
    RebalanceTimeout,
    RemovedByAdmin,
    Replaced,
    SubscriptionChanged,
    /// A member of a classic group joins again, as in the second round of a cooperative rebalance.
    Rejoined,
    MemberChanged,
    TopicsChanged,
    /// A share group assigns a partition only after its state was created.
    PartitionsReady,
    ConfigChanged,
    ProtocolChanged,
    GroupTooLarge,
    AssignmentTooLarge,
}

impl Reason {
    /// The words in the log and on the wire. `ottla doctor` and the searches of operators rely on them.
    pub fn name(self) -> &'static str {
        match self {
            Reason::Joined => "member joined",
            Reason::Returned => "member returned, probably after it exceeded max.poll.interval.ms",
            Reason::Left => "member left",
            Reason::PollTimeout => "member exceeded max.poll.interval.ms",
            Reason::SessionTimeout => "session timed out",
            Reason::RebalanceTimeout => "member missed the rebalance timeout",
            Reason::RemovedByAdmin => "member removed by an admin",
            Reason::Replaced => "static member replaced",
            Reason::SubscriptionChanged => "subscription changed",
            Reason::Rejoined => "member asked for a rebalance",
            Reason::MemberChanged => "member changed its settings",
            Reason::TopicsChanged => "topic metadata changed",
            Reason::PartitionsReady => "share partitions initialized",
            Reason::ConfigChanged => "group config changed",
            Reason::ProtocolChanged => "group protocol changed",
            Reason::GroupTooLarge => "group exceeds group.max.size",
            Reason::AssignmentTooLarge => "assignment too large to store",
        }
    }

    /// Whether the member has lost its place because it was too slow or silent.
    pub fn is_timeout(self) -> bool {
        matches!(
            self,
            Reason::PollTimeout | Reason::SessionTimeout | Reason::RebalanceTimeout
        )
    }
}

/// A member of any kind of group, as the log names it. Texts that it does not have are empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MemberSummary {
    pub id: CompactString,
    pub instance_id: CompactString,
    pub client_id: CompactString,
    pub host: CompactString,
    /// 0 unless the member chooses it.
    pub(in crate::group) session_timeout_ms: i32,
    /// 0 in a share group. Java and librdkafka send their `max.poll.interval.ms`.
    pub(in crate::group) rebalance_timeout_ms: i32,
}

impl MemberSummary {
    pub(in crate::group) fn new(id: &str, instance_id: Option<&str>, client_id: &str, host: &str) -> MemberSummary {
        MemberSummary {
            id: shortened(id),
            instance_id: shortened(instance_id.unwrap_or_default()),
            client_id: shortened(client_id),
            host: shortened(host.trim_start_matches('/')),
            ..MemberSummary::default()
        }
    }
}

/// One change of a group that needs a rebalance.
#[derive(Clone, Debug, PartialEq)]
pub struct Cause {
    pub reason: Reason,
    /// The client's own words from JoinGroup or LeaveGroup (KIP-800), if any.
    pub client_reason: CompactString,
    /// All empty if no member is the cause.
    pub member: MemberSummary,
    /// The port from which the request came, or 0 for a timer.
    port: u16,
    pub(super) at: Uptime,
}

impl Cause {
    /// The member's time limit that belongs to the reason.
    pub fn timeout_ms(&self) -> Option<i32> {
        let limit = match self.reason {
            Reason::SessionTimeout => self.member.session_timeout_ms,
            Reason::PollTimeout | Reason::RebalanceTimeout | Reason::Returned => self.member.rebalance_timeout_ms,
            _ => 0,
        };
        (limit > 0).then_some(limit)
    }

    /// A classic member gets a new id with each join, but a client that keeps running keeps its connection.
    pub(super) fn is_of_same_client(&self, other: &Cause) -> bool {
        let (own, others) = (&self.member, &other.member);
        let has_same_connection = self.port != 0 && self.port == other.port && own.host == others.host;
        own.id == others.id || (has_same_connection && own.client_id == others.client_id)
    }

    /// The memory that it takes, roughly.
    pub(super) fn size(&self) -> usize {
        let member = &self.member;
        let texts = [
            &self.client_reason,
            &member.id,
            &member.instance_id,
            &member.client_id,
            &member.host,
        ];
        size_of::<Cause>() + texts.iter().map(|text| text.len()).sum::<usize>()
    }
}

/// What the current command or timer says about the causes that it may lead to.
#[derive(Default)]
pub struct Trigger {
    /// The reason if it removes a member.
    pub departure: Reason,
    client_reason: CompactString,
    port: u16,
}

impl Trigger {
    pub fn of_command(command: &Command) -> Trigger {
        let (client, departure, text) = match command {
            Command::Join(client, request, _) => {
                // Each new Java consumer says that it had to get its member id first.
                let is_news = |text: &&str| !text.contains("given member-id") && !text.contains("MemberIdRequired");
                (client, Reason::Left, request.reason.as_deref().filter(is_news))
            }
            Command::Leave(client, request) => {
                let first = request.members.first();
                let text = first.and_then(|member| member.reason.as_deref());
                (client, first.map_or(Reason::Left, reason_to_leave), text)
            }
            Command::ConsumerHeartbeat(client, ..)
            | Command::ShareHeartbeat(client, _)
            | Command::StreamsHeartbeat(client, _) => (client, Reason::Left, None),
            _ => return Trigger::default(),
        };
        Trigger {
            departure,
            client_reason: text.map(shortened).unwrap_or_default(),
            port: client.port,
        }
    }

    pub fn of_timer(timer: &Timer) -> Trigger {
        let departure = match timer {
            Timer::Session(..)
            | Timer::ShareSession(..)
            | Timer::Consumer(_, consumer::Timer::Session(_))
            | Timer::Streams(_, StreamsTimer::Session(_)) => Reason::SessionTimeout,
            _ => Reason::RebalanceTimeout,
        };
        Trigger {
            departure,
            ..Trigger::default()
        }
    }

    pub fn cause(&self, reason: Reason, member: MemberSummary, at: Uptime) -> Cause {
        Cause {
            reason,
            client_reason: self.client_reason.clone(),
            member,
            port: self.port,
            at,
        }
    }
}

/// The texts are those of Java's consumer and admin client.
fn reason_to_leave(member: &MemberIdentity) -> Reason {
    let text = member.reason.as_deref().unwrap_or_default();
    if member.member_id.is_empty() || text.starts_with("member was removed by an admin") {
        Reason::RemovedByAdmin
    } else if text.starts_with("consumer poll timeout has expired") {
        Reason::PollTimeout
    } else {
        Reason::Left
    }
}

fn shortened(text: &str) -> CompactString {
    let mut ends = (0..=text.len().min(MAX_TEXT_BYTES)).rev();
    ends.find_map(|end| text.get(..end)).unwrap_or_default().into()
}
