//! Lets test controls see the requests of clients, and change them and their responses.

use crate::api;
use crate::broker::NodeAccess;
use crate::services::Interception;
use crate::session::answer::Answer;
use crate::session::outcome::Outcome;
use crate::session::peer::Peer;
use crate::session::refused_batches::Numbered;
use bytes::Bytes;
use ottla_messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_messages::writer::Part;
use ottla_types::ErrorCode;
use std::pin::Pin;
use std::sync::Arc;

/// Gets each request to a broker's listeners, except for logins. The connection waits for the answer.
pub trait Interceptor: Send + Sync {
    /// `frame` is the request without its length.
    fn answer(self: Arc<Self>, request: Intercepted, frame: Bytes) -> Pin<Box<dyn Future<Output = Answer> + Send>>;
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
