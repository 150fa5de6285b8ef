//! Reports the errors of requests, and on demand logs each request.
//!
//! Errors are counted for `/metrics`. Those that a healthy client does not get are also logged, once in a while for
//! each client. Lines contain only what `Mention` has, so they have no records and no credentials.

use crate::logging::REQUESTS;
use crate::logging::audit::AuditLog;
use crate::quorum::observer::Published;
use crate::session::context::Context;
use crate::session::recent_warnings::RecentWarnings;
use arc_swap::ArcSwap;
use compact_str::{CompactString, ToCompactString};
use ottla_config::BrokerConfig;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::share_fetch_request::ShareFetchRequest;
use ottla_messages::{Mention, Mentions, Message};
use ottla_system::Instant;
use ottla_system::locks::Mutex;
use ottla_system::standard_error::caused_by;
use ottla_types::clock::milliseconds;
use ottla_types::{ErrorCode, NodeId, Uuid};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tracing::{Level, enabled, info};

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

/// The request log and the error counts of a node.
pub struct RequestLog {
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
    counts: BTreeMap<i16, u64>,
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
        }
    }

    fn wants(&self, client_id: Option<&str>) -> bool {
        (self.is_enabled.load(Ordering::Relaxed) || enabled!(target: REQUESTS, Level::DEBUG))
            && (self.filter.load().client_id.as_deref()).is_none_or(|wanted| Some(wanted) == client_id)
    }

    fn names(&self, Topics(topics): &Topics) -> Option<String> {
        let image = self.published.image();
        let name = |topic: &Topic| match topic {
            Topic::Name(name) => name.clone(),
            Topic::Id(id) => image
                .topic_by_id(*id)
                .map_or_else(|| id.to_compact_string(), |topic| topic.name.clone()),
        };
        let mut names = Vec::from_iter(topics.iter().take(MAX_TOPICS).map(name));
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
    }

    /// Call this once for each response, even if it is not sent.
    pub fn note_response<T: Message + Mentions>(&self, response: &T) {
        if self.report.details.is_some() || response.first_error().is_some() {
            self.log_response(response);
        }
    }

    fn log_response(&self, response: &dyn Mentions) {
        let mut errors = Errors::of(response);
        let log = &self.report.log;
        for (code, count) in &errors.counts {
            *log.errors.lock().entry((self.prefix.key, *code)).or_default() += count;
        }
        let details = self.report.details.as_deref();
        if !details.is_some_and(|details| self.log_request(details, &errors)) {
            if let Some(routine) = self.report.routine_error.get() {
                errors.counts.remove(&routine.code());
            }
            self.log_failure(&errors);
        }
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
            || (filter.failed && !errors.counts.is_empty())
            || filter
                .slow
                .is_some_and(|slow| slow <= if is_fetch { worked } else { total });
        if !is_selected || (self.is_between_nodes() && !enabled!(target: REQUESTS, Level::TRACE)) {
            return false;
        }
        let ms = |time: Duration| time.as_micros() as f64 / 1000.0;
        info!(
            target: REQUESTS,
            api = (log.name_of)(self.prefix.key),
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

    fn log_failure(&self, errors: &Errors) {
        let Report {
            log,
            group,
            transactional_id,
            ..
        } = &self.report;
        let mut codes = errors.counts.keys().map(|code| ErrorCode::from_code(*code));
        let Some(error) = codes.find(|error| !ROUTINE_ERRORS.contains(error)) else {
            return;
        };
        if self.is_between_nodes() {
            return;
        }
        let (principal, address) = (self.peer.principal.to_string(), self.peer.address.ip());
        let topics = log.names(&errors.topics);
        let source = (&principal, address);
        let detail = (
            &self.client_id,
            self.prefix.key,
            error,
            &topics,
            group,
            transactional_id,
        );
        if !log.logged_errors.admit(Instant::now(), source, detail) {
            return;
        }
        caused_by(source, || {
            info!(
                error = error.name(),
                api = (log.name_of)(self.prefix.key),
                topics,
                group = group.as_deref(),
                transactional_id = transactional_id.as_deref(),
                request_bytes = self.size,
                principal,
                %address,
                client_id = self.client_id.as_deref(),
                "Request failed"
            );
        });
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
                *errors.counts.entry(code).or_default() += 1;
                errors.topics.add(topic.take());
            }
            mention => topic = Topic::of(mention),
        });
        errors
    }

    fn names(&self) -> Option<String> {
        let names = Vec::from_iter(self.counts.keys().map(|code| ErrorCode::from_code(*code).name()));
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
