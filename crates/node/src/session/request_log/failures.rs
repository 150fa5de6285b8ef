//! Adds the failures and other events of a request to the record of its client (`clients`), and logs the failures.

use crate::session::clients::{ClientName, event};
use crate::session::context::Context;
use crate::session::request_log::FAILURES;
use ottla_messages::Message;
use ottla_messages::describe_cluster_response::ClientEvent;
use ottla_messages::produce_request::ProduceRequest;
use ottla_system::Instant;
use ottla_system::standard_error::caused_by;
use ottla_types::ErrorCode;
use ottla_types::protocol::client_event::ClientEventKind;
use tracing::{info, warn};

/// The errors of a Produce request that are caused by its records. Sending them again does not help.
const REJECTIONS: &[ErrorCode] = &[
    ErrorCode::CorruptMessage,
    ErrorCode::InvalidRecord,
    ErrorCode::InvalidTimestamp,
    ErrorCode::MessageTooLarge,
    ErrorCode::PolicyViolation,
    ErrorCode::RecordListTooLarge,
    ErrorCode::UnsupportedCompressionType,
    ErrorCode::UnsupportedForMessageFormat,
];

const DENIALS: &[ErrorCode] = &[
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::DelegationTokenAuthorizationFailed,
    ErrorCode::GroupAuthorizationFailed,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::TransactionalIdAuthorizationFailed,
];

impl Context {
    pub(super) fn client_name(&self) -> ClientName {
        ClientName::of(&self.peer, self.client_id.as_deref())
    }

    /// Remembers that the client consumes in this group.
    pub fn record_group(&self, group: &str) {
        let activity = &self.peer.activity;
        activity.identify(self.client_name(), |details| details.groups.extend([group]));
    }

    pub fn record_producer_id(&self) {
        let clients = &self.report.log.clients;
        clients.note_producer_id(self.client_name(), Instant::now());
    }

    /// Remembers an event of this client, together with the API, group and transactional id of the request.
    pub fn record_event(&self, event: ClientEvent) {
        let report = &self.report;
        // A throttle applies to the client as a whole.
        let subject = |name: &Option<_>| name.clone().filter(|_| event.quota.is_none()).unwrap_or_default();
        let event = ClientEvent {
            api: self.api_name().into(),
            request_bytes: self.size as i32,
            group: subject(&report.group),
            transactional_id: subject(&report.transactional_id),
            ..event
        };
        report.log.clients.note_event(self.client_name(), event, Instant::now());
    }

    /// Remembers a failure. Returns true if the caller should also log it.
    pub fn record_failure(&self, failure: &ClientEvent) -> bool {
        if self.is_between_nodes() {
            return false;
        }
        self.record_event(failure.clone());
        let source = (self.peer.principal.to_string(), self.peer.address.ip());
        let partition = failure.deleted.as_ref().map(|range| range.partition);
        let subject = (
            &failure.topic,
            partition,
            &self.report.group,
            &self.report.transactional_id,
        );
        let detail = (&self.client_id, self.prefix.key, failure.error_code, subject);
        self.report.log.logged_errors.admit(Instant::now(), source, detail)
    }

    /// Describes an error of the response. `topic` is the first topic that has it.
    pub(super) fn describe_failure(&self, error: ErrorCode, topic: &str) -> ClientEvent {
        let kind = if DENIALS.contains(&error) {
            ClientEventKind::Denied
        } else if self.prefix.key == ProduceRequest::KEY && REJECTIONS.contains(&error) {
            ClientEventKind::RecordsRejected
        } else {
            ClientEventKind::RequestFailed
        };
        let explained = self.report.explanation.get().filter(|known| known.error == error);
        let denial = self.access.as_ref().and_then(|access| access.first_denial());
        ClientEvent {
            error_code: error.code(),
            topic: explained.map_or(topic, |known| &known.topic).into(),
            denial: denial.filter(|_| kind == ClientEventKind::Denied).cloned(),
            ..event(kind, explained.map_or("", |known| &known.reason))
        }
    }

    /// Logs a failure. It is a warning if records were lost.
    pub fn log_failure(&self, failure: &ClientEvent, topics: Option<&str>) {
        let (principal, address) = (self.peer.principal.to_string(), self.peer.address.ip());
        let unless_empty = |text: &'_ str| (!text.is_empty()).then(|| text.to_owned());
        macro_rules! log {
            ($level:ident) => {
                $level!(
                    target: FAILURES,
                    error = ErrorCode::from_code(failure.error_code).name(),
                    api = self.api_name(),
                    topics,
                    group = unless_empty(self.report.group.as_ref().unwrap_or(&failure.group)),
                    transactional_id = self.report.transactional_id.as_deref(),
                    reason = unless_empty(&failure.reason),
                    request_bytes = self.size,
                    principal,
                    %address,
                    client_id = self.client_id.as_deref(),
                    "Request failed"
                )
            };
        }
        caused_by((&principal, address), || {
            match ClientEventKind::from_name(&failure.kind) {
                Some(ClientEventKind::RecordsRejected | ClientEventKind::RecordsDeleted) => log!(warn),
                _ => log!(info),
            }
        });
    }
}
