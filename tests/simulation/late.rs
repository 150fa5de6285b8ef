//! Requests that arrive late over a separate connection, after their producer has given up or has received the answer
//! to a retry.

use crate::client::{Client, TRANSACTION};
use crate::cluster::losses;
use crate::history::History;
use crate::topics::{PARTS, Partition};
use crate::writers::produced;
use bytes::Bytes;
use ottla_messages::end_txn_request::EndTxnRequest;
use ottla_messages::end_txn_response::EndTxnResponse;
use ottla_records::batch::batches;
use ottla_system::simulated::random;

/// Maximum number of delayed requests.
const MAX_DELAYED: usize = 10;

/// A request that can be delayed.
pub enum Request {
    Produce(Partition, Bytes),
    End(EndTxnRequest),
}

impl Request {
    fn producer(&self) -> Option<(i64, i16)> {
        match self {
            Request::Produce(_, batch) => {
                let header = batches(batch).next()?.header;
                Some((header.producer_id, header.producer_epoch))
            }
            Request::End(request) => Some((request.producer_id, request.producer_epoch)),
        }
    }
}

/// The delayed requests of one producer.
pub struct Late {
    client: Client,
    requests: Vec<Request>,
}

impl Late {
    pub fn new(name: &str) -> Late {
        Late {
            client: Client::new(&format!("{name}-late"), PARTS.name),
            requests: Vec::new(),
        }
    }

    pub fn keep(&mut self, request: Request) {
        if self.requests.len() == MAX_DELAYED {
            self.requests.swap_remove(random::below(MAX_DELAYED as u64) as usize);
        }
        self.requests.push(request);
    }

    /// Drops delayed requests of a producer that now starts using this id and epoch. This can only happen if a single
    /// node has lost the end of its log, because coordinators never reuse an epoch. The delayed requests would then
    /// count as new, as in Kafka.
    pub fn begin_epoch(&mut self, producer: (i64, i16), history: &History) {
        let kept = self.requests.len();
        self.requests.retain(|request| request.producer() != Some(producer));
        if self.requests.len() < kept && losses() == 0 {
            let (id, epoch) = producer;
            history.wrong(format_args!("epoch {epoch} of producer {id} was given twice"));
        }
    }

    /// Sometimes delivers a random delayed request and ignores the response.
    pub async fn arrive(&mut self, name: &str, history: &History) {
        if self.requests.is_empty() || !random::once_in(4) {
            return;
        }
        let which = random::below(self.requests.len() as u64) as usize;
        let code = match self.requests.swap_remove(which) {
            Request::Produce(partition, batch) => {
                let leader = self.client.leader(partition.index).await;
                let answer = produced(&mut self.client, leader, (partition, &batch), Some(name)).await;
                self.client.forget_leaders();
                answer.map(|answer| answer.error_code)
            }
            Request::End(request) => {
                let coordinator = self.client.coordinator(name, TRANSACTION).await;
                let answer: Result<EndTxnResponse, _> = self.client.ask(coordinator, &request, 5).await;
                answer.ok().map(|answer| answer.error_code)
            }
        };
        history.note(format_args!("{name}: a request has come late: {code:?}"));
    }
}
