//! Reports clients that are throttled, fail to authenticate, are denied, have their records rejected, or keep getting
//! an error that only their owner can fix. Clients with the same problem share one finding.

use crate::clients::summary::{error_name, subject_of};
use crate::clients::{ClientList, RECENT_MS, add_occurrences, denials, kind_of, name_of};
use crate::cluster::{Cluster, argument};
use crate::consumers::Consumers;
use crate::finding::{Finding, Severity};
use crate::wording::duration;
use ottla_messages::describe_cluster_response::{ClientEvent, DescribedClient, ExceededQuota, Occurrences};
use ottla_types::ErrorCode;
use ottla_types::protocol::client_event::ClientEventKind;
use std::collections::{BTreeMap, BTreeSet};

/// A condition that lasts, such as throttling, is over once it has not occurred for this long.
const ONGOING_MS: i64 = 60_000;
/// A client that touches its quota for a moment is not worth a finding.
const MIN_THROTTLED_MS: i64 = 1_000;
/// Port scanners cause single failed handshakes and malformed requests.
const MIN_ANONYMOUS_FAILURES: i64 = 3;
/// An error of `PERSISTENT_ERRORS` must have occurred this often, during a third of the grace period.
const MIN_REPETITIONS: i64 = 5;

/// Errors that show a wrong configuration even if they occur only once.
#[rustfmt::skip]
const FATAL_ERRORS: &[(ErrorCode, &str)] = &[
    (ErrorCode::FencedInstanceId, "Two consumers use the same group.instance.id. Give each its own."),
    (ErrorCode::GroupMaxSizeReached, "Run fewer consumers, or raise group.max.size or group.consumer.max.size."),
    (ErrorCode::InconsistentGroupProtocol, "Use the same partition.assignment.strategy as the group's other members, or another group.id."),
    (ErrorCode::InvalidRegularExpression, "Correct the pattern that the consumer subscribes to."),
    (ErrorCode::InvalidSessionTimeout, "Set session.timeout.ms between the broker's group.min.session.timeout.ms and group.max.session.timeout.ms."),
    (ErrorCode::InvalidTransactionTimeout, "Lower transaction.timeout.ms, or raise the broker's transaction.max.timeout.ms."),
    (ErrorCode::OffsetMetadataTooLarge, "Commit less metadata, or raise the broker's offset.metadata.max.bytes."),
    (ErrorCode::UnsupportedAssignor, "Set group.remote.assignor to one of the broker's group.consumer.assignors."),
];

/// Errors that a healthy client or an administrator may get a few times.
#[rustfmt::skip]
const PERSISTENT_ERRORS: &[(ErrorCode, &str)] = &[
    (ErrorCode::InvalidProducerEpoch, TRANSACTION_TIMED_OUT),
    (ErrorCode::InvalidReplicationFactor, "Ask for no more replicas than the cluster has brokers."),
    (ErrorCode::InvalidTopicException, "Correct the topic name. It may have letters, digits, dots, underscores and dashes."),
    (ErrorCode::OffsetOutOfRange, "The consumer asks for an offset that the partition does not have. Check where it seeks to, and its auto.offset.reset."),
    (ErrorCode::ProducerFenced, TRANSACTION_TIMED_OUT),
    (ErrorCode::UnknownTopicOrPartition, "The topic does not exist. Create it, or correct its name in the client."),
    (ErrorCode::UnreleasedInstanceId, "Two consumers use the same group.instance.id. Give each its own."),
];

const TRANSACTION_TIMED_OUT: &str =
    "Its transactions time out, or another producer has the same transactional.id. Raise transaction.timeout.ms.";

/// The occurrences of one problem on all brokers and for all clients.
struct Problem<'a> {
    clients: BTreeSet<String>,
    times: Occurrences,
    /// The longest time that one client was throttled by one broker.
    throttled_ms: i64,
    /// The latest occurrence.
    client: &'a DescribedClient,
    event: &'a ClientEvent,
}

/// `fenced_ids` are the transactional ids whose errors are already reported.
pub fn check(
    cluster: &Cluster,
    clients: &ClientList,
    consumers: &Consumers,
    fenced_ids: &BTreeSet<&str>,
) -> Vec<Finding> {
    let mut problems = BTreeMap::<_, Problem<'_>>::new();
    for (client, event) in clients.events() {
        let Some(kind) = kind_of(event) else { continue };
        if event.occurrences.last_age_ms >= RECENT_MS || fenced_ids.contains(event.transactional_id.as_str()) {
            continue;
        }
        let problem = problems.entry((kind, key_of(kind, client, event))).or_insert(Problem {
            clients: BTreeSet::new(),
            times: Occurrences::default(),
            throttled_ms: 0,
            client,
            event,
        });
        problem.clients.insert(name_of(client));
        add_occurrences(&mut problem.times, &event.occurrences);
        problem.throttled_ms = problem
            .throttled_ms
            .max(event.quota.as_ref().map_or(0, |quota| quota.throttled_ms));
        if event.occurrences.last_age_ms == problem.times.last_age_ms {
            (problem.client, problem.event) = (client, event);
        }
    }
    let findings = problems.into_iter().filter_map(|((kind, _), problem)| {
        let finding = match kind {
            ClientEventKind::AuthenticationFailed => problem.failed_authentication(),
            ClientEventKind::Disconnected => problem.disconnected(cluster),
            ClientEventKind::Denied => Some(problem.denied(cluster, clients)),
            ClientEventKind::Throttled => problem.throttled(cluster),
            ClientEventKind::RecordsRejected => Some(problem.rejected(cluster)),
            ClientEventKind::RequestFailed => problem.failing(cluster, clients, consumers),
            // `retention.rs` and `fencing.rs` report these.
            ClientEventKind::RecordsDeleted | ClientEventKind::TookOver => None,
        };
        Some(finding?.affecting(problem.clients))
    });
    findings.collect()
}

/// Returns a text that is equal for the events that one fix would end.
fn key_of(kind: ClientEventKind, client: &DescribedClient, event: &ClientEvent) -> String {
    match (kind, &event.quota) {
        (_, Some(quota)) => format!("{} {}", quota.key, quota_options(quota, client)),
        (ClientEventKind::AuthenticationFailed | ClientEventKind::Disconnected, _) => {
            format!("{} {}", client.user, event.reason.replace(char::is_numeric, ""))
        }
        (ClientEventKind::Denied, _) => format!("{} {}", client.user, subject_of(event)),
        _ => format!("{} {}", event.error_code, subject_of(event)),
    }
}

impl Problem<'_> {
    /// Returns for example "12 times in 40 s, most recently 2 s ago".
    fn frequency(&self) -> String {
        let last = duration(self.times.last_age_ms);
        match self.times.count {
            1 => format!("once, {last} ago"),
            times => format!(
                "{times} times in {}, most recently {last} ago",
                duration(self.times.first_age_ms)
            ),
        }
    }

    fn failed_authentication(&self) -> Option<Finding> {
        let (user, reason, frequency) = (&self.client.user, &self.event.reason, self.frequency());
        let (evidence, advice) = if user.is_empty() {
            let advice = "Check the client's security.protocol, sasl.mechanism, token and certificates.";
            (format!("Authentication failed {frequency}: {reason}"), advice)
        } else {
            let advice =
                "Give the client the user's current password and sasl.mechanism. The log shows any recent change.";
            (format!("Authentication as {user} failed {frequency}: {reason}"), advice)
        };
        let finding =
            Finding::new(Severity::Warning, "failed authentication", advice).with_evidence(sentence(evidence));
        (!user.is_empty() || self.times.count >= MIN_ANONYMOUS_FAILURES).then_some(finding)
    }

    fn disconnected(&self, cluster: &Cluster) -> Option<Finding> {
        let evidence = format!(
            "The broker closed the connection {}: {}",
            self.frequency(),
            self.event.reason
        );
        let advice =
            "Correct the client's settings, or any limit that it exceeds. To see the clients at this address, run:";
        let command = cluster.command(&format!("clients {}", argument("--address", &self.client.address)));
        let finding = Finding::warning("disconnected clients", advice, command).with_evidence(sentence(evidence));
        (!self.client.client_id.is_empty() || self.times.count >= MIN_ANONYMOUS_FAILURES).then_some(finding)
    }

    fn denied(&self, cluster: &Cluster, clients: &ClientList) -> Finding {
        let principal = format!("User:{}", self.client.user);
        let (subject, error) = (subject_of(self.event), error_name(self.event));
        let evidence = format!("{principal} was denied {subject} ({error}) {}.", self.frequency());
        let (advice, words) = denials::fix(&principal, self.event, &clients.entries_of(self.client));
        Finding::warning("denied clients", advice, cluster.command(&words)).with_evidence(evidence)
    }

    fn throttled(&self, cluster: &Cluster) -> Option<Finding> {
        let quota = self.event.quota.as_ref()?;
        if self.throttled_ms < MIN_THROTTLED_MS || self.times.last_age_ms >= ONGOING_MS {
            return None;
        }
        let owners = quota.entity.iter().map(|part| match &part.entity_name {
            Some(name) => format!("{} {name}", part.entity_type),
            None => format!("the default {}", part.entity_type),
        });
        let (key, owners) = (&quota.key, Vec::from_iter(owners).join(" and "));
        let throttled = duration(self.throttled_ms);
        let evidence = format!(
            "The quota {key}={} of {owners} has throttled it for {throttled}.",
            quota.limit
        );
        let advice = "If the quota is intended, reduce the client's traffic. To allow it ten times as much, run:";
        let (entity, limit) = (quota_options(quota, self.client), (10.0 * quota.limit).ceil());
        let command = cluster.command(&format!("configs alter {entity} --add-config {}={limit}", quota.key));
        Some(Finding::warning("throttled clients", advice, command).with_evidence(evidence))
    }

    fn rejected(&self, cluster: &Cluster) -> Finding {
        let event = self.event;
        if event.topic.is_empty() {
            let evidence = format!("Records were rejected with {} {}.", error_name(event), self.frequency());
            let advice = "To see the topic and the reason, you need Describe on that topic.";
            return Finding::new(Severity::Warning, "rejected records", advice).with_evidence(evidence);
        }
        let mut evidence = format!(
            "Topic {} rejected records with {} {}",
            event.topic,
            error_name(event),
            self.frequency()
        );
        if !event.reason.is_empty() {
            evidence += &format!(": {}", event.reason);
        }
        let topic = argument("--topic", &event.topic);
        let show_configs = format!("configs describe {topic}");
        let (advice, words) = match ErrorCode::from_code(event.error_code) {
            ErrorCode::MessageTooLarge => {
                // The request is a little larger than its batch.
                let limit = (event.request_bytes as u64 + 1).next_multiple_of(1 << 20);
                let raise = format!("configs alter {topic} --add-config max.message.bytes={limit}");
                ("Send smaller records or batches, or raise the topic's limit:", raise)
            }
            ErrorCode::InvalidTimestamp => (
                "Correct the producer's clock or timestamps, or raise message.timestamp.before.max.ms or \
                 message.timestamp.after.max.ms. To see the topic's configs, run:",
                show_configs,
            ),
            _ => (
                "Correct the producer's records, or the topic's configs. To see the configs, run:",
                show_configs,
            ),
        };
        Finding::warning("rejected records", advice, cluster.command(&words)).with_evidence(sentence(evidence))
    }

    fn failing(&self, cluster: &Cluster, clients: &ClientList, consumers: &Consumers) -> Option<Finding> {
        let (event, error) = (self.event, ErrorCode::from_code(self.event.error_code));
        let advice_in = |table: &[(ErrorCode, &'static str)]| Some(table.iter().find(|(code, _)| *code == error)?.1);
        let is_persistent = self.times.count >= MIN_REPETITIONS
            && self.times.first_age_ms - self.times.last_age_ms >= cluster.grace_ms() / 3
            && self.times.last_age_ms < ONGOING_MS;
        let is_created = error == ErrorCode::UnknownTopicOrPartition
            && (event.topic.is_empty() || cluster.topic_names().any(|topic| topic == event.topic));
        let advice =
            advice_in(FATAL_ERRORS).or(advice_in(PERSISTENT_ERRORS).filter(|_| is_persistent && !is_created))?;
        let mut evidence = format!(
            "{} failed with {} {}",
            subject_of(event),
            error.name(),
            self.frequency()
        );
        if !event.reason.is_empty() {
            evidence += &format!(": {}", event.reason);
        }
        let is_stale = error == ErrorCode::UnknownTopicOrPartition && self.may_remember_topic(clients, consumers);
        let severity = if is_stale { Severity::Info } else { Severity::Warning };
        Some(Finding::new(severity, "failing requests", advice).with_evidence(sentence(evidence)))
    }

    /// librdkafka keeps asking for every topic that it has used, even after the topic was deleted on purpose.
    fn may_remember_topic(&self, clients: &ClientList, consumers: &Consumers) -> bool {
        let ids = clients.groups_of(self.client);
        let mut written = clients
            .entries_of(self.client)
            .into_iter()
            .flat_map(|entry| &entry.written_topics);
        written.any(|topic| *topic == self.event.topic)
            || consumers
                .groups
                .iter()
                .any(|group| group.has_partitions() && ids.contains(group.id()))
    }
}

/// Returns the options of `ottla configs` for the clients that share a quota. A default quota is replaced by the
/// client's own name, so that other clients keep their limit.
fn quota_options(quota: &ExceededQuota, client: &DescribedClient) -> String {
    let options = quota.entity.iter().map(|part| match part.entity_type.as_str() {
        "user" => argument("--user", &client.user),
        // A quota cannot be set for an empty client id.
        _ if client.client_id.is_empty() => "--client-defaults".to_owned(),
        _ => argument("--client", &client.client_id),
    });
    Vec::from_iter(options).join(" ")
}

fn sentence(text: String) -> String {
    if text.ends_with('.') { text } else { text + "." }
}
