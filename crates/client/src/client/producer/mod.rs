//! A producer like Kafka's own. It collects records in one batch for each partition, and sends a batch when it is full
//! or has waited long enough.
//!
//! `keeper.rs` keeps the metadata up to date, `sender.rs` sends batches to one of the leaders, and `state.rs`
//! contains the state that all of them share.
//!
//! Begin with `Producer::send`. It only adds the record to a queue (`queue.rs`); the result comes later, through the
//! `OnDelivery` callback.

mod keeper;
pub mod partitioner;
mod queue;
mod sender;
pub mod settings;
mod state;
mod transaction;

use crate::client::Client;
use crate::client::failure::ClientError;
use crate::client::producer::settings::ProducerSettings;
use crate::client::producer::state::{Appended, SendState};
use ottla_records::build::RecordHeader;
use ottla_records::header::HEADER_SIZE;
use ottla_system::locks::Mutex;
use ottla_system::{Instant, Tasks};
use ottla_types::{ErrorCode, Offset, Timestamp};
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::time::timeout_at;

/// Upper bound for the size of a record besides its key, value and headers.
/// It is 5 bytes for the length, 1 for the attributes, 10 for the timestamp delta and 5 for the offset delta.
const RECORD_OVERHEAD: usize = 21;

/// A record to send.
pub struct Outgoing<'a> {
    pub topic: &'a str,
    /// If set, the record goes to this partition, whatever its key is.
    pub partition: Option<usize>,
    pub timestamp: Timestamp,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [RecordHeader<'a>],
    /// Returned to the application with the result of the delivery.
    pub mark: u64,
}

impl Outgoing<'_> {
    /// Upper bound for the size of a batch with only this record.
    fn size(&self) -> usize {
        let field = |bytes: Option<&[u8]>| bytes.map_or(1, |bytes| varint_size(bytes.len()) + bytes.len());
        let headers = self.headers.iter().map(|(key, value)| field(Some(key)) + field(*value));
        let headers = varint_size(self.headers.len()) + headers.sum::<usize>();
        HEADER_SIZE + RECORD_OVERHEAD + field(self.key) + field(self.value) + headers
    }
}

/// Size of a number as a zigzag varint.
fn varint_size(value: usize) -> usize {
    let bits = usize::BITS - (value << 1).leading_zeros();
    (bits.max(1) as usize).div_ceil(7)
}

/// Result of sending a batch.
pub struct Delivery<'a> {
    pub topic: &'a str,
    pub partition: i32,
    /// The `mark` of each record, in the order of their offsets.
    pub marks: &'a [u64],
    /// Offset of its first record, or -1 if the broker does not return it.
    pub outcome: Result<Offset, ClientError>,
}

/// Called once for each batch with its final result. It runs on the producer's tasks, so it should be quick.
pub type OnDelivery = Box<dyn Fn(&Delivery<'_>) + Send + Sync>;

/// State that the application's task, the keeper and the senders share.
struct Shared {
    settings: ProducerSettings,
    state: Mutex<SendState>,
    /// Notified when a batch was delivered or the metadata has changed.
    changed: Notify,
    /// Notified when the keeper has something to do.
    asked: Notify,
    on_delivery: OnDelivery,
}

/// A producer. Records that are not delivered when it is dropped are lost, so call `flush` first.
pub struct Producer {
    shared: Arc<Shared>,
    /// Dropping this cancels the keeper, and with it the senders.
    _keeper: Tasks<()>,
}

impl Producer {
    /// Starts the background tasks. No connection is opened before the first record.
    pub fn start(settings: ProducerSettings, on_delivery: OnDelivery) -> Producer {
        let client = Client::new(settings.client.clone());
        let shared = Arc::new(Shared {
            settings,
            state: Mutex::new(SendState::default()),
            changed: Notify::new(),
            asked: Notify::new(),
            on_delivery,
        });
        let mut keeper = Tasks::new();
        keeper.spawn(keeper::keep(Arc::clone(&shared), client));
        keeper.spawn(keeper::expire(Arc::clone(&shared)));
        Producer {
            shared,
            _keeper: keeper,
        }
    }

    /// Adds a record to its batch. As in Kafka's producer, this only waits for the first metadata of a topic, and for
    /// free memory. After an error, the current transaction cannot be committed.
    pub async fn send(&self, record: &Outgoing<'_>) -> Result<(), ClientError> {
        self.append(record).await.inspect_err(|failure| {
            if self.shared.settings.transactional_id.is_some() {
                self.shared.state.lock().fatal_error = Some(failure.clone());
            }
        })
    }

    async fn append(&self, record: &Outgoing<'_>) -> Result<(), ClientError> {
        let size = record.size();
        let settings = &self.shared.settings;
        if size > settings.max_request_size {
            let max = settings.max_request_size;
            return Err(too_large(format!(
                "The message is {size} bytes when serialized which is larger than {max}, which is the value of the max.request.size configuration."
            )));
        }
        if size > settings.buffer_memory {
            return Err(too_large(format!(
                "The message is {size} bytes when serialized which is larger than the total memory buffer you have configured with the buffer.memory configuration."
            )));
        }
        let mut until = None;
        loop {
            // Subscribe before looking at the state, so that no change is missed.
            let changed = self.shared.changed.notified();
            let appended = self.shared.state.lock().append(record, size, settings)?;
            match &appended {
                Appended::Done(None) => return Ok(()),
                Appended::Done(Some(sender)) => {
                    sender.notify_one();
                    if settings.transactional_id.is_some() {
                        // The partition may have to be added to the transaction first.
                        self.shared.asked.notify_one();
                    }
                    return Ok(());
                }
                // Only once, because the keeper wakes this task after each of its rounds.
                Appended::NoTopic if until.is_none() => self.shared.asked.notify_one(),
                Appended::NoTopic => {}
                Appended::NoRoom => self.shared.state.lock().wake_senders(),
            }
            let until = *until.get_or_insert_with(|| Instant::now() + settings.max_block);
            if timeout_at(until, changed).await.is_err() {
                return Err(self.blocked(&appended, record.topic, size));
            }
        }
    }

    /// The error after `max.block.ms`, which depends on what `send` was waiting for.
    fn blocked(&self, appended: &Appended, topic: &str, size: usize) -> ClientError {
        let settings = &self.shared.settings;
        let waited = settings.max_block.as_millis();
        let message = match appended {
            Appended::NoTopic => format!("Topic {topic} not present in metadata after {waited} ms."),
            _ => {
                let memory = settings.buffer_memory;
                format!(
                    "Failed to allocate {size} bytes within the configured max blocking time {waited} ms. Total memory: {memory} bytes."
                )
            }
        };
        ClientError::new(ErrorCode::RequestTimedOut, message)
    }

    /// Sends all records, and returns when each of them is delivered or has failed.
    pub async fn flush(&self) {
        loop {
            let changed = self.shared.changed.notified();
            {
                let mut state = self.shared.state.lock();
                state.is_flushing = !state.is_empty();
                if !state.is_flushing {
                    return;
                }
                state.wake_senders();
            }
            changed.await;
        }
    }
}

fn too_large(message: String) -> ClientError {
    ClientError::new(ErrorCode::MessageTooLarge, message)
}
