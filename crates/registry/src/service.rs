//! The I/O around a request: wait for a current state, decide on another thread, and append the records.

use crate::changes::PendingChanges;
use crate::error::{ApiError, Code, Result};
use crate::model::records::Record;
use crate::rest::record_schema;
use crate::rest::{Outcome, RestRequest};
use crate::store::reader::{RETRY_PAUSE, Reader};
use crate::store::snapshot::Snapshot;
use crate::store::writer::{Append, WriteError};
use crate::topic::{TOPIC, Topic, TopicError};
use crate::workers::{Work, Workers};
use ottla_client::hosting::{BoxFuture, Caller, FoundSchema, Host, Registry, SchemaName};
use ottla_http::server::{Request, Response};
use ottla_system::Instant;
use ottla_types::Backoff;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{sleep, sleep_until, timeout_at};

const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// How long a request waits for the topic. By default, a broker that hangs is replaced after 9 seconds.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Longest time for which a node leaves the next write to other nodes.
const MAX_WRITE_PAUSE: Duration = Duration::from_millis(50);
const MAX_RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The size of the schemas that waiting requests may keep parsed. Others parse theirs again when it is their turn.
const MAX_MEMO_TEXT_BYTES: usize = 2 << 20;
/// Clients do not retry after these errors, so they must not come from a state that is out of date.
const MISSING: [Code; 3] = [Code::NoSuchSubject, Code::NoSuchVersion, Code::NoSuchSchema];

/// A batch and its response, while it is unknown whether it was appended. Deciding again could delete a second version.
struct PendingWrite {
    append: Append,
    response: String,
    changes: PendingChanges,
}

/// Creates the registry of a broker.
pub fn create(host: Box<dyn Host>) -> Arc<dyn Registry> {
    Arc::new(Service {
        topic: Topic(host),
        reader: Reader::default(),
        workers: Workers::default(),
        memo_budget: Semaphore::new(MAX_MEMO_TEXT_BYTES).into(),
        next_write: Mutex::new(Instant::now()),
    })
}

struct Service {
    topic: Topic,
    reader: Reader,
    workers: Workers,
    memo_budget: Arc<Semaphore>,
    /// The earliest time for this node's next write. Writers queue for it, because only one could succeed anyway.
    next_write: Mutex<Instant>,
}

impl Registry for Service {
    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.reader.run(&self.topic))
    }

    fn answer(&self, request: Request, caller: Arc<dyn Caller>) -> BoxFuture<'_, Response> {
        let wants_plain_json = request.header("accept") == Some("application/json");
        let kind = if wants_plain_json {
            "application/json"
        } else {
            CONTENT_TYPE
        };
        Box::pin(async move {
            let request = RestRequest::new(request, caller, self.topic.0.registry_limits());
            let (status, body) = match self.respond(request.into()).await {
                Ok(body) => (200, body),
                Err(error) => (error.status(), error.body()),
            };
            Response {
                status,
                kind,
                body: body.into(),
            }
        })
    }

    fn find_schema(&self, name: SchemaName, caller: Arc<dyn Caller>) -> BoxFuture<'_, FoundSchema> {
        Box::pin(async move {
            let snapshot = self.reader.prompt_view().await.last.unwrap_or_default();
            let find = move |budget: &_| record_schema::find(&name, &snapshot.state, &*caller, budget);
            Ok(self.workers.run(Arc::new(find)).await??)
        })
    }
}

impl Service {
    async fn respond(&self, request: Arc<RestRequest>) -> Result<String> {
        let outcome = self.read(&request).await?;
        if outcome.records.is_empty() {
            return Ok(outcome.body);
        }
        let mut failure = TopicError::Other("other changes are waiting for it".into());
        let mut pending = None;
        let written = timeout_at(
            Instant::now() + TIMEOUT,
            self.write(&request, &mut pending, &mut failure),
        )
        .await;
        written.unwrap_or_else(|_| {
            let doubt = pending.map_or("", |_| ". The change may still take effect");
            Err(Code::WriteTimedOut.because(format!("The topic {TOPIC} cannot be written: {failure}{doubt}")))
        })
    }

    /// Decides on the current state. Without one, an older state may answer what it knows, but never says "not found".
    async fn read(&self, request: &Arc<RestRequest>) -> Result<Outcome> {
        let deadline = Instant::now() + TIMEOUT;
        let mut view = self.reader.prompt_view().await;
        let mut from_older = None;
        if let (Err(_), Some(last)) = (view.current(), &view.last) {
            from_older = self
                .decide(request, last)
                .await?
                .ok()
                .filter(|outcome| outcome.records.is_empty());
        }
        loop {
            let failure = match view.current() {
                Ok(snapshot) => {
                    let decided = self.decide(request, &snapshot).await?;
                    let is_missing = decided.as_ref().is_err_and(|error| MISSING.contains(&error.code));
                    if !is_missing {
                        return decided;
                    }
                    let Err(failure) = self.topic.confirm(snapshot.leader).await else {
                        return decided;
                    };
                    sleep(MAX_RETRY_PAUSE).await;
                    failure
                }
                Err(failure) => failure,
            };
            if view.is_outage || from_older.as_ref().is_some_and(|outcome| outcome.is_stable) {
                return from_older.ok_or_else(|| unreadable(&failure));
            }
            view = timeout_at(deadline, self.reader.next_round())
                .await
                .map_err(|_| unreadable(&failure))?;
        }
    }

    /// Decides a request that is not the writer. It may have to wait after each attempt.
    async fn decide(&self, request: &Arc<RestRequest>, snapshot: &Arc<Snapshot>) -> Result<Result<Outcome>> {
        let decide = decision(request, snapshot);
        let (request, memo_budget) = (request.clone(), self.memo_budget.clone());
        let attempt = move |budget: &_| {
            let decided = decide(budget);
            let reserve = |bytes| memo_budget.clone().try_acquire_many_owned(bytes as u32).ok();
            request.memo.keep_if_reserved(reserve);
            decided
        };
        self.workers.run(Arc::new(attempt)).await
    }

    /// Tries until the request is done or refused. `failure` gets the latest reason for a delay.
    async fn write(
        &self,
        request: &Arc<RestRequest>,
        pending: &mut Option<PendingWrite>,
        failure: &mut TopicError,
    ) -> Result<String> {
        let mut next_write = self.next_write.lock().await;
        if *next_write > Instant::now() {
            sleep_until(*next_write).await;
        }
        let mut backoff = Backoff::new(RETRY_PAUSE, MAX_RETRY_PAUSE);
        loop {
            let began = Instant::now();
            match self.try_write(request, pending).await {
                Ok(Some(body)) => {
                    // The node that leads the partition would otherwise win each race.
                    if self
                        .topic
                        .leader()
                        .await
                        .is_ok_and(|leader| leader.is_some_and(|leader| leader.is_shared))
                    {
                        *next_write = Instant::now() + began.elapsed().min(MAX_WRITE_PAUSE);
                    }
                    return Ok(body);
                }
                Ok(None) => {}
                Err(WriteError::Refused(error)) => return Err(error),
                Err(WriteError::Unavailable(error)) => {
                    *failure = error;
                    sleep(backoff.next_pause()).await;
                }
            }
        }
    }

    /// Returns `None` if another node was faster.
    async fn try_write(
        &self,
        request: &Arc<RestRequest>,
        pending: &mut Option<PendingWrite>,
    ) -> Result<Option<String>, WriteError> {
        let write = match pending {
            Some(pending) => pending,
            None => {
                let snapshot = self.reader.next_round().await.current()?;
                let outcome = self.workers.run_for_writer(decision(request, &snapshot)).await??;
                if outcome.records.is_empty() {
                    return Ok(Some(outcome.body));
                }
                self.topic
                    .note_ids(outcome.records.iter().filter_map(|record| match record {
                        Record::Schema { value, .. } => value.as_ref(),
                        _ => None,
                    }));
                pending.insert(PendingWrite {
                    append: Append::prepare(&self.topic, &snapshot, &outcome.records).await?,
                    response: outcome.body,
                    changes: PendingChanges::new(request.caller.clone(), &outcome.records),
                })
            }
        };
        let attempted = write.append.attempt(&self.topic, &self.reader).await;
        let is_decided = !matches!(attempted, Err(WriteError::Unavailable(_)));
        let response = pending.take_if(|_| is_decided).map(|write| {
            write.changes.finish(matches!(attempted, Ok(true)));
            write.response
        });
        Ok(if attempted? { response } else { None })
    }
}

fn decision(request: &Arc<RestRequest>, snapshot: &Arc<Snapshot>) -> Work<Result<Outcome>> {
    let request = request.clone();
    let snapshot = snapshot.clone();
    Arc::new(move |budget| request.decide(&snapshot.state, budget))
}

fn unreadable(failure: &TopicError) -> ApiError {
    Code::StoreFailed.because(format!("The topic {TOPIC} cannot be read: {failure}"))
}
