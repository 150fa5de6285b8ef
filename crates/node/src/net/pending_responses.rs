//! Pending responses of a connection: those to Produce requests that wait for followers, and those that are ready but
//! have to follow them.

use crate::net::responses::Responses;
use crate::net::send;
use crate::session::outcome::Rest;
use crate::session::request_times::Timing;
use ottla_messages::writer::Part;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Context, Poll};

/// Maximum number of pending responses. Further requests wait until one has been sent. Kafka's Java producer has at
/// most five requests in flight, other producers have far more.
const MAX_PENDING: usize = 100;

/// The pending responses of one connection.
#[derive(Default)]
pub struct PendingResponses {
    /// In the order of the requests.
    answers: VecDeque<(PendingAnswer, Option<Timing>)>,
    /// The responses that `next` has taken from the queue. The caller sends them at once.
    pub leaving: Responses,
}

enum PendingAnswer {
    Ready(Vec<Part>),
    Waiting(Rest),
}

impl PendingResponses {
    pub fn is_empty(&self) -> bool {
        self.answers.is_empty()
    }

    /// Whether a response has to be sent before another one is added. A single large response is enough, because many
    /// of them would fill the memory. Responses that wait for followers are small.
    pub fn is_full(&self) -> bool {
        let is_large = |answer: &PendingAnswer| matches!(answer, PendingAnswer::Ready(parts) if !send::is_small(parts));
        self.answers.len() >= MAX_PENDING || self.answers.back().is_some_and(|(answer, _)| is_large(answer))
    }

    /// Queues the response to a Produce request that still waits for followers.
    pub fn add(&mut self, rest: Rest, timing: Option<Timing>) {
        self.answers.push_back((PendingAnswer::Waiting(rest), timing));
    }

    /// Queues a finished response that must not overtake the pending ones.
    pub fn add_ready(&mut self, parts: Vec<Part>, timing: Option<Timing>) {
        self.answers.push_back((PendingAnswer::Ready(parts), timing));
    }

    /// Moves responses to `leaving`: the first one as soon as it is ready, together with all that are ready behind
    /// it. Cancelling this call loses nothing.
    pub async fn next(&mut self) {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// Takes responses from the front of the queue, up to the first one that still waits. Those behind it are not
    /// polled.
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while let Some((first, timing)) = self.answers.front_mut() {
            let parts = match first {
                PendingAnswer::Ready(parts) => std::mem::take(parts),
                PendingAnswer::Waiting(rest) => match Timing::poll(timing, rest.as_mut(), cx) {
                    Poll::Ready(parts) => parts,
                    Poll::Pending => break,
                },
            };
            self.leaving.add(parts, timing.take());
            self.answers.pop_front();
        }
        if self.leaving.is_empty() {
            Poll::Pending
        } else {
            Poll::Ready(())
        }
    }
}
