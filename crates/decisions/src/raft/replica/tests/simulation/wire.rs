//! Passes messages through their encoding, so that a field that a version lacks is really lost. Also describes them in
//! one line for traces.

use crate::raft::replica::{Action, Event, Request, Response, Write};
use ottla_messages::Message;
use ottla_messages::wire::Reader;

/// The highest version that the receiver supports, too.
pub fn common_version(request: &Request, is_old: bool) -> Option<i16> {
    let (first, last) = request.versions();
    let supported = match request {
        Request::Vote(_) if is_old => 1,
        Request::Fetch(_) if is_old => 17,
        Request::AddRaftVoter(_) if is_old => 0,
        _ => last,
    };
    (supported >= first).then_some(supported)
}

fn reread<M: Message>(message: &M, version: i16) -> M {
    M::decode(&mut Reader::new(message.to_bytes(version)), version).unwrap()
}

macro_rules! reread_any {
    ($kind:ident, $message:expr, $version:expr) => {
        match &$message {
            $kind::Vote(message) => $kind::Vote(reread(message, $version)),
            $kind::BeginQuorumEpoch(message) => $kind::BeginQuorumEpoch(reread(message, $version)),
            $kind::EndQuorumEpoch(message) => $kind::EndQuorumEpoch(reread(message, $version)),
            $kind::Fetch(message) => $kind::Fetch(reread(message, $version)),
            $kind::FetchSnapshot(message) => $kind::FetchSnapshot(reread(message, $version)),
            $kind::DescribeQuorum(message) => $kind::DescribeQuorum(reread(message, $version)),
            $kind::AddRaftVoter(message) => $kind::AddRaftVoter(reread(message, $version)),
            $kind::RemoveRaftVoter(message) => $kind::RemoveRaftVoter(reread(message, $version)),
            $kind::UpdateRaftVoter(message) => $kind::UpdateRaftVoter(reread(message, $version)),
            $kind::ApiVersions(message) => $kind::ApiVersions(reread(message, $version)),
        }
    };
}

pub fn request(request: Request, version: i16) -> Request {
    reread_any!(Request, request, version)
}

pub fn response(response: Response, version: i16) -> Response {
    reread_any!(Response, response, version)
}

pub fn event_text(event: &Event) -> String {
    match event {
        Event::Request { ticket, request, .. } => format!("{ticket:?} {}", request_text(request)),
        Event::Response(call, Ok(response)) => format!("{call:?} {}", response_text(response)),
        other => format!("{other:?}"),
    }
}

pub fn action_text(action: &Action) -> String {
    match action {
        Action::Write(Write::Append(bytes)) => format!("appends {} bytes", bytes.len()),
        Action::Write(Write::InstallSnapshot(id, _)) => format!("installs {id:?}"),
        Action::Send { call, to, request } => format!("{call:?} to {}: {}", to.host, request_text(request)),
        Action::Reply(ticket, response) => format!("{ticket:?} {}", response_text(response)),
        Action::ReplyWithBytes(ticket, unfilled) => format!("{ticket:?} {:?}", unfilled.source),
        other => format!("{other:?}"),
    }
}

fn request_text(request: &Request) -> String {
    match request {
        Request::Fetch(fetch) => {
            let id = fetch.replica_state.replica_id;
            let at = &fetch.topics[0].partitions[0];
            let epoch = at.current_leader_epoch;
            let offset = at.fetch_offset;
            let last = at.last_fetched_epoch;
            format!("Fetch of {id} in epoch {epoch} from {offset} after epoch {last}")
        }
        other => format!("{other:?}"),
    }
}

fn response_text(response: &Response) -> String {
    match response {
        Response::Fetch(fetched) if fetched.error_code == 0 => {
            let data = &fetched.responses[0].partitions[0];
            let error = data.error_code;
            let leader = &data.current_leader;
            let diverging = &data.diverging_epoch;
            format!(
                "Fetched with error {error}, {leader:?}, {diverging:?}, {:?}",
                data.snapshot_id
            )
        }
        other => format!("{other:?}"),
    }
}
