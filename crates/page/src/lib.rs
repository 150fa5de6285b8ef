//! The web page. `web/` has its HTML, style and scripts, and the modules here serve its data as JSON under `/api/`.
//!
//! Begin with `answer`. For each request, `access` decides who the viewer is and opens an ordinary Kafka client with
//! that user's password, or without credentials. All data comes through this client (`cluster`), so the brokers apply
//! their ACLs, and the page never has the rights of the node.
//!
//! `topics`, `messages`, `groups`, `brokers` and `schemas` read. `changes` has the three actions that write.
//! `http` checks and limits all requests to the listener, and `Node` is all that the page knows of its node.
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

mod access;
mod brokers;
mod changes;
mod cluster;
mod files;
mod groups;
pub mod http;
mod messages;
mod node;
mod schemas;
mod sessions;
mod share_groups;
mod topics;

pub use node::{Node, Traffic};
pub use schemas::Schemas;

use crate::access::Entry;
use crate::http::{LOGIN, Method, Request, Response};
use crate::sessions::Sessions;
use ottla_client::client::failure::Failure;
use ottla_config::voters::Address;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_system as system;
use ottla_system::Lane;
use ottla_text::json::Json;
use ottla_types::ErrorCode;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Time limit for a change. The HTTP server closes a connection a second later.
const WRITE_TIMEOUT: Duration = Duration::from_secs(9);

/// Data for the page, or the response that says why there is none.
type Answer = Result<Json, Response>;

/// The settings and the state of the page.
pub struct Page {
    /// The listeners of this broker, by name.
    own: BTreeMap<String, OwnListener>,
    writes: Writes,
    sessions: Sessions,
    node: Box<dyn Node>,
}

/// A listener through which the page can reach this broker.
pub struct OwnListener {
    /// The address at which this machine reaches it. The advertised one may work only from outside.
    pub address: Address,
    /// Whether it is bound to a loopback address, so that other machines cannot reach it.
    pub is_local: bool,
}

/// Which browsers may create topics, produce messages and reset offsets. ACLs apply in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writes {
    Off,
    /// The default on a loopback address: all except those behind a proxy, which may be anywhere.
    Direct,
    On,
}

impl Page {
    pub fn new(own: BTreeMap<String, OwnListener>, writes: Writes, node: Box<dyn Node>) -> Page {
        Page {
            own,
            writes,
            sessions: Sessions::default(),
            node,
        }
    }

    fn may_write(&self, request: &Request) -> bool {
        match self.writes {
            Writes::Off => false,
            Writes::Direct => !request.is_forwarded,
            Writes::On => true,
        }
    }
}

/// Serves all paths except `/metrics` and `/health`.
pub async fn answer(page: Arc<Page>, request: Request) -> Response {
    if !request.path.starts_with("/api/") {
        return files::find(&request.path).unwrap_or_else(not_found);
    }
    if request.is_cross_site {
        return Response::text(403, "Requests from other web sites are refused.");
    }
    // Decompressing records and checking passwords may take long, and must not delay Kafka clients.
    let answered = system::aside(Lane::Page, async move {
        match data(&page, &request).await {
            Ok(data) => Response {
                kind: "application/json",
                ..Response::text(200, data.to_string())
            },
            Err(refusal) => refusal,
        }
    });
    let broken = || Response::text(500, "The request could not be handled.");
    answered.await.unwrap_or_else(broken)
}

fn not_found() -> Response {
    Response::text(404, "there are /, /metrics and /health\n")
}

async fn data(page: &Page, request: &Request) -> Answer {
    if !page.node.is_serving() {
        return Err(Response::text(503, "This node is starting or stopping."));
    }
    let entry = Entry::choose(page)?;
    match (request.method, request.path.as_str()) {
        (Method::Post, LOGIN) => entry.log_in(request).await,
        (Method::Post, "/api/logout") => {
            page.sessions.end(request);
            Ok(Json::Null)
        }
        (Method::Post, _) => {
            let written = timeout(WRITE_TIMEOUT, write(page, &entry, request)).await;
            let written = written.unwrap_or_else(|_| Err(Response::text(503, "The cluster is too slow.")));
            written.map_err(with_unknown_outcome)
        }
        (Method::Get | Method::Head, _) => read(page, &entry, request).await,
    }
}

/// Warns if a change has failed for lack of an answer, because repeating it could apply it twice.
fn with_unknown_outcome(mut failure: Response) -> Response {
    if failure.status == 503 {
        let warning = " The change may have been made all the same. Check before you try again.";
        failure.body.extend_from_slice(warning.as_bytes());
    }
    failure
}

async fn read(page: &Page, entry: &Entry<'_>, request: &Request) -> Answer {
    let viewer = entry.viewer(request)?;
    let mut cluster = entry.connect(&viewer, cluster::READING);
    let name = |name| request.value(name).unwrap_or_default();
    short(name("topic")).and(short(name("group")))?;
    let schemas = entry.schemas(&viewer);
    let no_registry = || Response::text(404, "This page has no access to a schema registry.");
    let found = match request.path.as_str() {
        "/api/session" => Ok(Json::of([
            ("cluster", Json::text(page.node.cluster_id())),
            ("node", Json::number(page.node.id())),
            ("user", viewer.user().map_or(Json::Null, Json::text)),
            ("writes", Json::Bool(page.may_write(request))),
            ("schemas", Json::Bool(schemas.is_some())),
        ])),
        "/api/cluster" => topics::list(&mut cluster).await,
        "/api/topic" => {
            let with_configs = entry.allows(&viewer, Operation::DescribeConfigs, Resource::Topic(name("topic")));
            topics::describe(&mut cluster, name("topic"), with_configs).await
        }
        "/api/traffic" => topics::traffic(page, &mut cluster).await,
        "/api/messages" => messages::read(&mut cluster, request, schemas).await,
        "/api/subjects" => schemas.ok_or_else(no_registry)?.subjects(&mut cluster, request).await,
        "/api/subject" => schemas.ok_or_else(no_registry)?.subject(&mut cluster, request).await,
        "/api/groups" => groups::list(&mut cluster, request.value("topic")).await,
        "/api/group" => {
            let with_states = entry.allows(&viewer, Operation::ClusterAction, Resource::Cluster);
            groups::describe(&mut cluster, name("group"), with_states).await
        }
        "/api/brokers" => brokers::list(page, &mut cluster).await,
        _ => Err(not_found()),
    };
    // The password was changed, or the user was deleted.
    if found.as_ref().is_err_and(|refusal| refusal.status == 401) {
        page.sessions.end(request);
    }
    found.map(|found| cluster.with_silent_brokers(found))
}

async fn write(page: &Page, entry: &Entry<'_>, request: &Request) -> Answer {
    let viewer = entry.viewer(request)?;
    if !page.may_write(request) {
        let reason = "This page only reads. With ottla.http.writes=true it may make changes.";
        return Err(Response::text(403, reason));
    }
    let form = Form::of(request)?;
    let mut cluster = entry.connect(&viewer, cluster::WRITING);
    match request.path.as_str() {
        "/api/create-topic" => changes::create_topic(&mut cluster, &form).await,
        "/api/produce" => changes::produce(&mut cluster, &form, page.node.clock().now()).await,
        "/api/reset-offsets" => {
            let may_read = |topic: &str| entry.allows(&viewer, Operation::Read, Resource::Topic(topic));
            changes::reset_offsets(&mut cluster, &form, may_read).await
        }
        _ => Err(not_found()),
    }
}

/// The JSON object in the body of a POST request.
struct Form(Json);

impl Form {
    fn of(request: &Request) -> Result<Form, Response> {
        let json = std::str::from_utf8(&request.body).ok().and_then(Json::parse);
        json.map(Form).ok_or_else(|| invalid("The request is not JSON."))
    }

    /// A field that is present and not null.
    fn field(&self, name: &str) -> Option<&Json> {
        self.0.find(name).ok().flatten().filter(|value| **value != Json::Null)
    }

    fn text(&self, name: &str) -> Result<Option<&str>, Response> {
        let text = self.field(name).map(Json::as_text).transpose();
        text.map_err(|_| invalid(format!("The {name} must be a text.")))
    }

    fn required(&self, name: &str) -> Result<&str, Response> {
        let text = self.text(name)?.filter(|text| !text.is_empty());
        text.ok_or_else(|| invalid(format!("The {name} is missing.")))
    }

    /// A name, which Kafka's protocol must be able to carry.
    fn name(&self, name: &str) -> Result<&str, Response> {
        self.required(name).and_then(short)
    }

    /// `false` if the field is missing.
    fn flag(&self, name: &str) -> Result<bool, Response> {
        match self.field(name) {
            None => Ok(false),
            Some(Json::Bool(value)) => Ok(*value),
            Some(_) => Err(invalid(format!("The value of {name} must be true or false."))),
        }
    }

    fn number<T: TryFrom<i64>>(&self, name: &str) -> Result<Option<T>, Response> {
        let Some(value) = self.field(name) else { return Ok(None) };
        let number = value.as_long().ok().and_then(|number| T::try_from(number).ok());
        let refusal = || invalid(format!("The value of {name} is not a valid number."));
        number.map(Some).ok_or_else(refusal)
    }

    /// A list of `[name, value]`. It is empty if the field is missing.
    fn pairs(&self, name: &str) -> Result<Vec<(&str, &str)>, Response> {
        fn pair(pair: &Json) -> Option<(&str, &str)> {
            match pair.list().ok()? {
                [Json::Text(name), Json::Text(value)] => Some((name, value)),
                _ => None,
            }
        }
        let list = self.field(name).map_or(Some(&[][..]), |list| list.list().ok());
        let pairs = list.and_then(|list| list.iter().map(pair).collect());
        pairs.ok_or_else(|| invalid(format!("The {name} must be pairs of a name and a value.")))
    }
}

/// Refuses a text that is too long for a string of Kafka's protocol. A broker would close the connection.
fn short(text: &str) -> Result<&str, Response> {
    if text.len() > i16::MAX as usize {
        return Err(invalid("A text is too long."));
    }
    Ok(text)
}

fn invalid(reason: impl Into<String>) -> Response {
    Response::text(400, reason)
}

/// A number, or null if it is not known.
fn optional(number: Option<i64>) -> Json {
    number.map_or(Json::Null, Json::number)
}

impl From<Failure> for Response {
    fn from(failure: Failure) -> Response {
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
            _ => 400,
        };
        // The page takes an empty text for success.
        let text = Some(failure.to_string()).filter(|text| !text.is_empty());
        Response::text(status, text.unwrap_or_else(|| failure.code.text().into()))
    }
}
