//! Lets test controls see the requests of clients, and change them and their responses.

use crate::api;
use crate::broker::NodeAccess;
use crate::services::Interception;
use crate::session::outcome::Outcome;
use crate::session::peer::Peer;
use crate::session::refused_batches::Numbered;
use bytes::{Bytes, BytesMut};
use ottla_base::system::spawn_blocking;
use ottla_base::types::ErrorCode;
use ottla_messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_messages::writer::Part;
use std::io;
use std::os::unix::fs::FileExt;
use std::pin::Pin;
use std::sync::Arc;

/// Gets each request to a broker's listeners, except for logins. The connection waits for the answer.
pub trait Interceptor: Send + Sync {
    /// `frame` is the request without its length.
    fn answer(self: Arc<Self>, request: Intercepted, frame: Bytes) -> Pin<Box<dyn Future<Output = Answer> + Send>>;
}

/// The result of a request.
pub enum Answer {
    /// A response, with its length in front.
    Response(Bytes),
    /// Nothing, as for `acks=0`.
    Silence,
    /// A closed connection, for this reason.
    Close(String),
}

/// The node and the connection that a request has arrived at.
pub struct Intercepted {
    pub node: NodeAccess,
    peer: Arc<Peer>,
}

impl Intercepted {
    /// Lets the node handle a request of this client.
    pub async fn pass_on(&self, frame: Bytes) -> Answer {
        Answer::of(api::dispatch(&self.node.0, &self.peer, frame, None).await).await
    }

    /// Call this for each batch that is refused, so that those behind it are refused, too.
    pub fn note_refused(&self, topic: &TopicProduceData, batch: &PartitionProduceData, error: ErrorCode) {
        if let Some(batch) = Numbered::of(topic, batch) {
            self.peer.refused_batches.note(&batch, error);
        }
    }
}

pub(super) fn with(interceptor: Arc<dyn Interceptor>) -> Interception {
    Box::new(move |services, peer, frame| {
        let node = NodeAccess(services);
        let answering = interceptor.clone().answer(Intercepted { node, peer }, frame);
        Box::pin(async move {
            match answering.await {
                Answer::Response(frame) => Outcome::Answer(vec![Part::Own(frame.into())]),
                Answer::Silence => Outcome::Silence,
                Answer::Close(reason) => Outcome::Close(reason),
            }
        })
    })
}

impl Answer {
    /// Waits for the response, and reads its records from their files.
    pub(super) async fn of(outcome: Outcome) -> Answer {
        let parts = match outcome {
            Outcome::Answer(parts) => parts,
            Outcome::Later(rest) => rest.await,
            Outcome::Silence => return Answer::Silence,
            Outcome::Close(reason) => return Answer::Close(reason),
        };
        if !parts.iter().any(|part| matches!(part, Part::File(_))) {
            return Answer::of_parts(parts);
        }
        let joined = spawn_blocking(|| Answer::of_parts(parts)).await;
        joined.unwrap_or_else(|error| Answer::Close(error.to_string()))
    }

    /// Joins the parts of a response. This blocks if some are in files.
    pub fn of_parts(parts: Vec<Part>) -> Answer {
        join(parts).map_or_else(|error| Answer::Close(error.to_string()), Answer::Response)
    }
}

fn join(parts: Vec<Part>) -> io::Result<Bytes> {
    let mut all = BytesMut::new();
    for part in parts {
        match part {
            Part::Own(bytes) => all.unsplit(bytes),
            Part::Shared(bytes) => all.extend_from_slice(&bytes),
            Part::File(range) => {
                let from = all.len();
                all.resize(from + range.length as usize, 0);
                range.open()?.read_exact_at(&mut all[from..], range.position)?;
            }
        }
    }
    Ok(all.freeze())
}
