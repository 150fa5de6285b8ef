//! The web page. `web/` has its HTML, style and scripts, and the modules here serve its data as JSON under `/api/`.
//!
//! Begin with `answer`. For each request, `access` decides who the viewer is and opens an ordinary Kafka client with
//! that user's password, or without credentials. All data comes through this client (`cluster`), so the brokers apply
//! their ACLs, and the page never has the rights of the node.
//!
//! `topics`, `messages`, `search`, `groups`, `brokers`, `diagnostics`, `acls` and `schemas` read. `changes` has the
//! actions that write. `http` decodes the requests, and `ottla_client::hosting::page` is all that the page knows of its
//! node.
#![cfg(not(schedules))]
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

mod access;
mod acls;
mod brokers;
mod changes;
mod cluster;
mod diagnostics;
mod files;
mod groups;
mod http;
mod message;
mod messages;
mod rebalances;
mod schemas;
mod search;
mod sessions;
mod share_groups;
mod topics;

use crate::access::Entry;
use crate::diagnostics::Diagnoses;
use crate::http::{Method, Request, Response};
use crate::sessions::Sessions;
use ottla_client::client::failure::ClientError;
use ottla_client::hosting::BoxFuture;
use ottla_client::hosting::page::{LOGIN, Node, OwnListener, WebPage, WebUiChange, Writes};
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_http::server as http_server;
use ottla_search::LimitedBuffer;
use ottla_system as system;
use ottla_system::Lane;
use ottla_types::{ErrorCode, NodeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::warn;

/// Time limit for a change. The HTTP server closes a connection a second later.
const WRITE_TIMEOUT: Duration = Duration::from_secs(9);

/// About the most memory that a request takes for decompressed records, parsed schemas, or the list of all groups.
const LARGE_REQUEST_BYTES: usize = 64 << 20;
/// The paths whose requests can take that much. Searches and diagnoses have limits of their own.
const LARGE_REQUESTS: [&str; 7] = [
    "/api/clients",
    "/api/group",
    "/api/groups",
    "/api/messages",
    "/api/produce",
    "/api/resend",
    "/api/subjects",
];

/// The JSON text for the page, or the response that says why there is none.
type Answer = Result<String, Response>;

/// The settings and the state of the page.
struct Page {
    /// The listeners of this broker, by name.
    own: BTreeMap<String, OwnListener>,
    writes: Writes,
    sessions: Sessions,
    searches: Semaphore,
    diagnoses: Diagnoses,
    /// One permit for each of the `LARGE_REQUESTS` that the memory limit allows at once.
    large_requests: Semaphore,
    node: Box<dyn Node>,
}

/// Creates the page of a node.
pub fn create(own: BTreeMap<String, OwnListener>, writes: Writes, node: Box<dyn Node>) -> Arc<dyn WebPage> {
    access::warn_of_clear_text(&*node, writes);
    Arc::new(Page {
        own,
        writes,
        sessions: Sessions::default(),
        searches: Semaphore::new(search::MAX_SEARCHES),
        diagnoses: Diagnoses::default(),
        large_requests: Semaphore::new((system::memory_budget(512 << 20) / LARGE_REQUEST_BYTES).max(2)),
        node,
    })
}

impl WebPage for Page {
    fn answer(self: Arc<Self>, request: http_server::Request) -> BoxFuture<'static, http_server::Response> {
        Box::pin(async move {
            let Response { status, kind, body } = answer(self, http::decode(request)).await;
            http_server::Response { status, kind, body }
        })
    }
}

impl Page {
    fn may_write(&self, request: &Request) -> bool {
        match self.writes {
            Writes::Off => false,
            Writes::Direct => !request.is_forwarded,
            Writes::On => true,
        }
    }
}

async fn answer(page: Arc<Page>, request: Request) -> Response {
    if !request.path.starts_with("/api/") {
        return files::find(&request.path).unwrap_or_else(not_found);
    }
    if request.is_cross_site {
        return Response::text(403, "Requests from other websites are rejected.");
    }
    // Decompressing records and checking passwords may take long, and must not delay Kafka clients.
    let answered = system::aside(Lane::Page, async move {
        match data(&page, &request).await {
            Ok(data) => Response {
                kind: "application/json",
                ..Response::text(200, data)
            },
            Err(refusal) => refusal,
        }
    });
    let broken = || Response::text(500, "The request could not be handled.");
    answered.await.unwrap_or_else(broken)
}

fn not_found() -> Response {
    Response::text(404, "Not found. The paths are /, /metrics and /health\n")
}

async fn data(page: &Page, request: &Request) -> Answer {
    if !page.node.is_serving() {
        return Err(Response::text(503, "This node is starting up or shutting down."));
    }
    let entry = Entry::choose(page)?;
    let _permit = if LARGE_REQUESTS.contains(&request.path.as_str()) {
        page.large_requests.acquire().await.ok()
    } else {
        None
    };
    match (request.method, request.path.as_str()) {
        (Method::Post, LOGIN) => entry.log_in(request).await,
        (Method::Post, "/api/logout") => {
            page.sessions.end(request);
            to_json(&())
        }
        // Its cursor may be too long for a URL.
        (Method::Post, "/api/search") | (Method::Get | Method::Head, _) => read(page, &entry, request).await,
        (Method::Post, _) => {
            let written = timeout(WRITE_TIMEOUT, write(page, &entry, request)).await;
            let written = written.unwrap_or_else(|_| Err(Response::text(503, "The cluster did not respond in time.")));
            written.map_err(with_unknown_outcome)
        }
    }
}

/// Warns if a change has failed for lack of an answer, because repeating it could apply it twice.
fn with_unknown_outcome(mut failure: Response) -> Response {
    if failure.status == 503 {
        let warning = " The change may have been made anyway. Check before you try again.";
        failure.body.extend_from_slice(warning.as_bytes());
    }
    failure
}

/// What the page needs before it shows anything.
#[derive(Serialize)]
struct SessionInfo<'a> {
    cluster: &'a str,
    node: NodeId,
    user: Option<&'a str>,
    writes: bool,
    schemas: bool,
    diagnostics: bool,
}

async fn read(page: &Page, entry: &Entry<'_>, request: &Request) -> Answer {
    let viewer = entry.viewer(request)?;
    let mut cluster = entry.connect(&viewer, cluster::READING);
    let name = |name| request.value(name).unwrap_or_default();
    short(name("topic")).and(short(name("group")))?;
    let schemas = entry.schemas(&viewer);
    let no_registry = || Response::text(404, "The web UI has no access to a schema registry.");
    let found = match request.path.as_str() {
        "/api/session" => cluster.answer(SessionInfo {
            cluster: page.node.cluster_id(),
            node: page.node.id(),
            user: viewer.user(),
            writes: page.may_write(request),
            schemas: schemas.is_some(),
            diagnostics: cluster.may_describe,
        }),
        "/api/cluster" => topics::list(&mut cluster).await,
        "/api/topic" => {
            let with_configs = entry.allows(&viewer, Operation::DescribeConfigs, Resource::Topic(name("topic")));
            topics::describe(&mut cluster, name("topic"), with_configs).await
        }
        "/api/messages" => messages::read(&mut cluster, request, schemas).await,
        "/api/search" => search::step(page, &mut cluster, parse_form(request)?, schemas).await,
        "/api/subjects" => schemas.ok_or_else(no_registry)?.subjects(&mut cluster, request).await,
        "/api/subject" => schemas.ok_or_else(no_registry)?.subject(&mut cluster, request).await,
        "/api/groups" => groups::list(&mut cluster, request.value("topic")).await,
        "/api/group" => {
            let with_states = entry.allows(&viewer, Operation::ClusterAction, Resource::Cluster);
            let may_read = |topic: &str| entry.allows(&viewer, Operation::Read, Resource::Topic(topic));
            groups::describe(
                &mut cluster,
                name("group"),
                with_states,
                may_read,
                page.node.clock().now(),
            )
            .await
        }
        "/api/clients" => diagnostics::clients(page, &cluster).await,
        "/api/doctor" => diagnostics::findings(page, &cluster, viewer.requester()).await,
        "/api/acls" => acls::list(&mut cluster).await,
        "/api/brokers" => brokers::list(page, &mut cluster).await,
        _ => Err(not_found()),
    };
    // The password was changed, or the user was deleted.
    if found.as_ref().is_err_and(|refusal| refusal.status == 401) {
        page.sessions.end(request);
    }
    found
}

async fn write(page: &Page, entry: &Entry<'_>, request: &Request) -> Answer {
    let viewer = entry.viewer(request)?;
    if !page.may_write(request) {
        let reason = "The web UI is read-only. To allow changes, set ottla.http.writes=true.";
        return Err(Response::text(403, reason));
    }
    let cluster = &mut entry.connect(&viewer, cluster::WRITING);
    let now = page.node.clock().now();
    let schemas = entry.schemas(&viewer);
    let action = request.path.trim_start_matches("/api/");
    let answer = match action {
        "create-topic" => changes::topics::create(cluster, &parse_form(request)?).await,
        "configure-topic" => changes::topics::configure(cluster, &parse_form(request)?).await,
        "grow-topic" => changes::topics::grow(cluster, &parse_form(request)?).await,
        "empty-topic" => changes::topics::empty(cluster, &parse_form(request)?).await,
        "delete-topic" => changes::topics::delete(cluster, &parse_form(request)?).await,
        "produce" => changes::records::produce(cluster, &parse_form(request)?, schemas.as_ref(), now).await,
        "resend" => changes::resend::resend(cluster, &parse_form(request)?, schemas.as_ref(), now).await,
        "delete-group" => changes::groups::delete(cluster, &parse_form(request)?).await,
        "reset-offsets" => {
            let may_read = |topic: &str| entry.allows(&viewer, Operation::Read, Resource::Topic(topic));
            changes::groups::reset_offsets(cluster, &parse_form(request)?, may_read).await
        }
        _ => Err(not_found()),
    }?;
    // The brokers see only the address of this node.
    let ChangeTarget { topic, group } = parse_form(request).unwrap_or_default();
    page.node.audit_change(&WebUiChange {
        action,
        principal: viewer.principal(),
        address: request.peer,
        topic: topic.as_deref(),
        group: group.as_deref(),
    });
    if matches!(action, "empty-topic" | "delete-topic" | "delete-group") {
        warn!(action, topic, group, user = viewer.user(), peer = %request.peer, "Data was deleted in the web UI");
    }
    Ok(answer)
}

#[derive(Default, Deserialize)]
struct ChangeTarget {
    topic: Option<String>,
    group: Option<String>,
}

fn to_json(data: &impl Serialize) -> Answer {
    // Ids of groups and clients can have 32 KiB, and JSON needs six bytes for a control character.
    let mut json = LimitedBuffer::new(max_response_bytes());
    let written = serde_json::to_writer(&mut json, data)
        .ok()
        .and_then(|()| json.into_text());
    written.ok_or_else(|| {
        Response::text(
            500,
            "There is too much data for the web UI. Use the command line tools.",
        )
    })
}

/// Returns the size limit for a response of a broker, and for a response to the browser: 170 MiB, or 42 MiB if the node
/// has 1 GiB. The longest line of a download fits into it.
fn max_response_bytes() -> usize {
    system::memory_budget(512 << 20) / 3
}

/// Reads the JSON object in the body of a POST request. Errors do not quote the value, which may be a password.
fn parse_form<T: DeserializeOwned>(request: &Request) -> Result<T, Response> {
    let malformed = || invalid("The request is not a valid JSON object.");
    // Serde would also read a struct from an array.
    if !request.body.trim_ascii_start().starts_with(b"{") {
        return Err(malformed());
    }
    serde_path_to_error::deserialize(&mut serde_json::Deserializer::from_slice(&request.body)).map_err(|error| {
        match error.path().iter().next() {
            Some(field) if error.inner().is_data() => {
                invalid(format!("The value of {field} has the wrong type, or is out of range."))
            }
            _ => malformed(),
        }
    })
}

/// The text of a field that must be filled in.
fn required<'a>(name: &str, text: &'a Option<String>) -> Result<&'a str, Response> {
    let text = text.as_deref().filter(|text| !text.is_empty());
    short(text.ok_or_else(|| invalid(format!("The {name} is missing.")))?)
}

/// Refuses a text that is too long for a string of Kafka's protocol. A broker would close the connection.
fn short(text: &str) -> Result<&str, Response> {
    if text.len() > i16::MAX as usize {
        return Err(invalid("A text field is too long."));
    }
    Ok(text)
}

fn invalid(reason: impl Into<String>) -> Response {
    Response::text(400, reason)
}

impl From<ClientError> for Response {
    fn from(failure: ClientError) -> Response {
        let status = match failure.code {
            ErrorCode::SaslAuthenticationFailed => 401,
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed => 403,
            ErrorCode::UnknownTopicOrPartition | ErrorCode::GroupIdNotFound => 404,
            ErrorCode::ThrottlingQuotaExceeded => 429,
            ErrorCode::None
            | ErrorCode::RequestTimedOut
            | ErrorCode::NetworkException
            | ErrorCode::NotEnoughReplicasAfterAppend => 503,
            _ if failure.is_temporary() => 503,
            _ => 400,
        };
        // The page takes an empty text for success.
        let text = Some(failure.to_string()).filter(|text| !text.is_empty());
        Response::text(status, text.unwrap_or_else(|| failure.code.text().into()))
    }
}
