//! Reports the errors of requests, and on demand logs each request.
//!
//! Errors are counted for `/metrics`. Those that a healthy client does not get are also logged, once in a while for
//! each client, and remembered for `ottla doctor`. Lines contain only what `Mention` has, so they have no records and
//! no credentials.

mod failures;

use crate::logging::REQUESTS;
use crate::logging::audit::AuditLog;
use crate::quorum::observer::Published;
use crate::session::clients::Clients;
use crate::session::context::Context;
use crate::session::recent_warnings::RecentWarnings;
use arc_swap::ArcSwap;
use compact_str::{CompactString, ToCompactString};
use ottla_config::BrokerConfig;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::heartbeat_request::HeartbeatRequest;
use ottla_messages::init_producer_id_request::InitProducerIdRequest;
use ottla_messages::join_group_request::JoinGroupRequest;
use ottla_messages::produce_request::ProduceRequest;
use ottla_messages::share_fetch_request::ShareFetchRequest;
use ottla_messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use ottla_messages::{Mention, Mentions, Message};
use ottla_system::Instant;
use ottla_system::locks::Mutex;
use ottla_types::clock::milliseconds;
use ottla_types::{ErrorCode, NodeId, Uuid};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tracing::{Level, enabled, info};

/// The logger of failed requests.
const FAILURES: &str = module_path!();
/// A line names this many topics of a request.
const MAX_TOPICS: usize = 10;
/// For one principal at one address. On a laptop, all applications share these.
const MAX_FAILURES_PER_MINUTE: usize = 20;

/// Errors that are part of the protocol, or only tell a client to ask again or elsewhere.
const ROUTINE_ERRORS: &[ErrorCode] = &[
    ErrorCode::ConcurrentTransactions,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::ElectionNotNeeded,
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::FetchSessionIdNotFound,
    ErrorCode::GroupIdNotFound,
    ErrorCode::IllegalGeneration,
    ErrorCode::InvalidFetchSessionEpoch,
    ErrorCode::InvalidShareSessionEpoch,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::MemberIdRequired,
    ErrorCode::NotController,
    ErrorCode::NotCoordinator,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::OperationNotAttempted,
    ErrorCode::RebalanceInProgress,
    ErrorCode::ShareSessionNotFound,
    ErrorCode::StaleMemberEpoch,
    ErrorCode::TopicAlreadyExists,
    ErrorCode::UnknownLeaderEpoch,
    ErrorCode::UnstableOffsetCommit,
];

/// The requests with which a client takes part in a group. Administrators name groups in other requests.
const MEMBER_APIS: [i16; 5] = [
    JoinGroupRequest::KEY,
    HeartbeatRequest::KEY,
    ConsumerGroupHeartbeatRequest::KEY,
    ShareGroupHeartbeatRequest::KEY,
    StreamsGroupHeartbeatRequest::KEY,
];

/// The request log and the error counts of a node.
pub struct RequestLog {
    pub clients: Arc<Clients>,
    is_enabled: AtomicBool,
    filter: ArcSwap<Filter>,
    /// How often responses had an error, by API key and error code.
    errors: Mutex<BTreeMap<(i16, i16), u64>>,
    logged_errors: RecentWarnings,
    /// Handlers reach it through their `Report`, so that a request needs no further shared pointer.
    audit_log: AuditLog,
    published: Arc<Published>,
    /// Returns the name of an API key.
    name_of: fn(i16) -> &'static str,
}

/// The settings `ottla.logging.requests.*`.
#[derive(Default)]
struct Filter {
    client_id: Option<String>,
    failed: bool,
    slow: Option<Duration>,
}

/// The names and times of a request, which are kept until its response is ready.
#[derive(Clone)]
pub struct Report {
    log: Arc<RequestLog>,
    group: Option<CompactString>,
    transactional_id: Option<CompactString>,
    /// `None` unless the request log is on for this client.
    details: Option<Arc<Details>>,
    /// An error that is no failure in this response.
    routine_error: OnceLock<ErrorCode>,
    explanation: OnceLock<Box<Explanation>>,
}

/// What the handler knows about the first error of a request, beyond what the response says.
#[derive(Clone)]
struct Explanation {
    error: ErrorCode,
    topic: CompactString,
    reason: String,
}

struct Details {
    began: Instant,
    topics: Topics,
    /// How long the handler has worked.
    worked: Mutex<Duration>,
}

/// The first topics that a message names.
#[derive(Default)]
struct Topics(Vec<Topic>);

#[derive(Clone, PartialEq)]
enum Topic {
    Name(CompactString),
    Id(Uuid),
}

/// The errors in a response.
#[derive(Default)]
struct Errors {
    /// How often each error occurs, and in which topics.
    by_code: BTreeMap<i16, (u64, Topics)>,
    topics: Topics,
}

impl RequestLog {
    pub fn new(
        config: &BrokerConfig,
        audit_log: AuditLog,
        published: Arc<Published>,
        name_of: fn(i16) -> &'static str,
    ) -> RequestLog {
        let log = RequestLog {
            clients: Arc::default(),
            is_enabled: AtomicBool::new(false),
            filter: ArcSwap::default(),
            errors: Mutex::default(),
            logged_errors: RecentWarnings::with_max_per_source(MAX_FAILURES_PER_MINUTE),
            audit_log,
            published,
            name_of,
        };
        log.configure(config);
        log
    }

    pub fn configure(&self, config: &BrokerConfig) {
        self.filter.store(Arc::new(Filter {
            client_id: config.log_requests_client_id().map(str::to_owned),
            failed: config.log_requests_failed(),
            slow: config.log_requests_slow_ms().map(milliseconds),
        }));
        self.is_enabled.store(config.log_requests(), Ordering::Relaxed);
    }

    /// The name of each API with an error that it has answered, and how often. As in Kafka, each partition counts.
    pub fn error_counts(&self) -> Vec<(&'static str, ErrorCode, u64)> {
        let errors = self.errors.lock();
        let named = errors
            .iter()
            .map(|((key, code), count)| ((self.name_of)(*key), ErrorCode::from_code(*code), *count));
        named.collect()
    }

    pub fn report(self: &Arc<Self>) -> Report {
        Report {
            log: self.clone(),
            group: None,
            transactional_id: None,
            details: None,
            routine_error: OnceLock::new(),
            explanation: OnceLock::new(),
        }
    }

    fn wants(&self, client_id: Option<&str>) -> bool {
        (self.is_enabled.load(Ordering::Relaxed) || enabled!(target: REQUESTS, Level::DEBUG))
            && (self.filter.load().client_id.as_deref()).is_none_or(|wanted| Some(wanted) == client_id)
    }

    fn name(&self, topic: &Topic) -> CompactString {
        match topic {
            Topic::Name(name) => name.clone(),
            Topic::Id(id) => (self.published.image().topic_by_id(*id))
                .map_or_else(|| id.to_compact_string(), |topic| topic.name.clone()),
        }
    }

    fn names(&self, Topics(topics): &Topics) -> Option<String> {
        let mut names = Vec::from_iter(topics.iter().take(MAX_TOPICS).map(|topic| self.name(topic)));
        names.extend((topics.len() > MAX_TOPICS).then(|| "...".into()));
        (!names.is_empty()).then(|| names.join(","))
    }
}

impl Report {
    pub fn audit_log(&self) -> &AuditLog {
        &self.log.audit_log
    }

    /// Keeps this error of the response from being logged as a failure, because it only tells the client to ask again.
    pub fn note_routine_error(&self, error: ErrorCode) {
        self.routine_error.get_or_init(|| error);
    }

    pub fn is_timed(&self) -> bool {
        self.details.is_some()
    }

    pub fn note_work(&self, worked: Duration) {
        self.details.iter().for_each(|details| *details.worked.lock() = worked);
    }
}

impl Context {
    /// Call this before the handler takes the request.
    pub fn note_request(&mut self, request: &dyn Mentions) {
        let report = &mut self.report;
        let mut topics = report.log.wants(self.client_id.as_deref()).then(Topics::default);
        request.mentions(&mut |mention| match (mention, &mut topics) {
            (Mention::Group(group), _) => drop(report.group.get_or_insert_with(|| group.into())),
            (Mention::TransactionalId(id), _) => drop(report.transactional_id.get_or_insert_with(|| id.into())),
            (mention, Some(topics)) => topics.add(Topic::of(mention)),
            (_, None) => {}
        });
        report.details = topics.map(|topics| {
            Arc::new(Details {
                began: Instant::now(),
                topics,
                worked: Mutex::default(),
            })
        });
        let is_frequent = matches!(self.prefix.key, ProduceRequest::KEY | FetchRequest::KEY);
        if !is_frequent || self.peer.activity.take_sample() {
            self.identify_client(request);
        }
    }

    /// Updates what `ottla clients` shows about this connection.
    #[inline(never)]
    fn identify_client(&self, request: &dyn Mentions) {
        let (key, report) = (self.prefix.key, &self.report);
        let mut written = Topics::default();
        if key == ProduceRequest::KEY {
            request.mentions(&mut |mention| written.add(Topic::of(mention)));
        }
        let written = Vec::from_iter(written.0.iter().map(|topic| report.log.name(topic)));
        let is_node = self.is_between_nodes();
        self.peer.activity.identify(self.client_name(), |details| {
            details.is_node = is_node;
            details.written_topics.extend(written);
            if MEMBER_APIS.contains(&key) {
                details.groups.extend(&report.group);
            }
            if matches!(key, InitProducerIdRequest::KEY | ProduceRequest::KEY) {
                details.transactional_ids.extend(&report.transactional_id);
            }
        });
    }

    /// Gives the reason for an error in the response, for the log and for `ottla doctor`. Only the first call counts.
    pub fn explain_failure(&self, error: ErrorCode, topic: &str, reason: &str) {
        self.report.explanation.get_or_init(|| {
            let (topic, reason) = (topic.into(), reason.to_owned());
            Box::new(Explanation { error, topic, reason })
        });
    }

    /// Call this once for each response, even if it is not sent.
    pub fn note_response<T: Message + Mentions>(&self, response: &T) {
        if self.report.details.is_some() || response.first_error().is_some() {
            self.log_response(response);
        }
    }

    fn log_response(&self, response: &dyn Mentions) {
        let errors = Errors::of(response);
        let log = &self.report.log;
        for (code, (count, _)) in &errors.by_code {
            *log.errors.lock().entry((self.prefix.key, *code)).or_default() += count;
        }
        let details = self.report.details.as_deref();
        let is_logged = details.is_some_and(|details| self.log_request(details, &errors));
        self.report_failures(&errors, is_logged);
    }

    /// Returns whether the request log has taken the request.
    fn log_request(&self, details: &Details, errors: &Errors) -> bool {
        let Report {
            log,
            group,
            transactional_id,
            ..
        } = &self.report;
        let (total, worked) = (details.began.elapsed(), *details.worked.lock());
        // A fetch waits for records on purpose.
        let is_fetch = matches!(self.prefix.key, FetchRequest::KEY | ShareFetchRequest::KEY);
        let filter = log.filter.load();
        let is_selected = (!filter.failed && filter.slow.is_none())
            || (filter.failed && !errors.by_code.is_empty())
            || filter
                .slow
                .is_some_and(|slow| slow <= if is_fetch { worked } else { total });
        if !is_selected || (self.is_between_nodes() && !enabled!(target: REQUESTS, Level::TRACE)) {
            return false;
        }
        let ms = |time: Duration| time.as_micros() as f64 / 1000.0;
        info!(
            target: REQUESTS,
            api = self.api_name(),
            version = self.prefix.version,
            correlation_id = self.prefix.correlation_id,
            topics = log.names(&details.topics).or_else(|| log.names(&errors.topics)),
            group = group.as_deref(),
            transactional_id = transactional_id.as_deref(),
            errors = errors.names(),
            request_bytes = self.size,
            total_ms = ms(total),
            local_ms = ms(worked),
            remote_ms = ms(total.saturating_sub(worked)),
            throttle_ms = self.peer.muted_ms(),
            listener = &*self.peer.listener,
            principal = %self.peer.principal,
            address = %self.peer.address,
            client_id = self.client_id.as_deref(),
            "Request"
        );
        true
    }

    /// Records the errors that are not routine. They are also logged, unless the request log has the request.
    fn report_failures(&self, errors: &Errors, is_logged: bool) {
        let log = &self.report.log;
        for (code, (_, topics)) in &errors.by_code {
            let error = ErrorCode::from_code(*code);
            // The handler of Fetch reports this error itself, with the offsets.
            let is_reported = (self.prefix.key, error) == (FetchRequest::KEY, ErrorCode::OffsetOutOfRange);
            if is_reported || ROUTINE_ERRORS.contains(&error) || self.report.routine_error.get() == Some(&error) {
                continue;
            }
            let first_topic = topics.0.first().map(|topic| log.name(topic));
            let failure = self.describe_failure(error, &first_topic.unwrap_or_default());
            // The request log does not have the reason.
            if self.record_failure(&failure) && !(is_logged && failure.reason.is_empty()) {
                self.log_failure(&failure, log.names(topics).as_deref());
            }
        }
    }

    fn api_name(&self) -> &'static str {
        (self.report.log.name_of)(self.prefix.key)
    }

    /// Brokers are known by their client ids, which are the same in Kafka. Requests from this process have no size.
    pub fn is_between_nodes(&self) -> bool {
        let client_id = self.client_id.as_deref().unwrap_or_default();
        let named = client_id.strip_prefix("broker-").and_then(|rest| rest.split_once('-'));
        let is_broker = named.is_some_and(|(id, _)| id.parse::<NodeId>().is_ok())
            && self.would_allow(Operation::ClusterAction, Resource::Cluster);
        self.peer.controller || is_broker || self.size == 0
    }
}

impl Errors {
    fn of(response: &dyn Mentions) -> Errors {
        let mut errors = Errors::default();
        // An error belongs to the topic that was named last.
        let mut topic = None;
        response.mentions(&mut |mention| match mention {
            Mention::Error(code) => {
                let (count, topics) = errors.by_code.entry(code).or_default();
                *count += 1;
                topics.add(topic.clone());
                errors.topics.add(topic.clone());
            }
            mention => topic = Topic::of(mention),
        });
        errors
    }

    fn names(&self) -> Option<String> {
        let names = Vec::from_iter(self.by_code.keys().map(|code| ErrorCode::from_code(*code).name()));
        (!names.is_empty()).then(|| names.join(","))
    }
}

impl Topics {
    /// Keeps one more than a line shows, to tell that there are more.
    fn add(&mut self, topic: Option<Topic>) {
        let new = topic.filter(|topic| self.0.len() <= MAX_TOPICS && !self.0.contains(topic));
        self.0.extend(new);
    }
}

impl Topic {
    fn of(mention: Mention<'_>) -> Option<Topic> {
        match mention {
            Mention::Topic(name) => Some(Topic::Name(name.into())),
            Mention::TopicId(id) => Some(Topic::Id(id)),
            Mention::Group(_) | Mention::TransactionalId(_) | Mention::Error(_) => None,
        }
    }
}
