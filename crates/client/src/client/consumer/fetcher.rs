//! Fetches records from one broker, with one request at a time. Each request names all its partitions; fetch sessions
//! are not used.

use crate::client::consumer::ConsumerEvent;
use crate::client::consumer::settings::ConsumerSettings;
use crate::client::link::Link;
use compact_str::CompactString;
use ottla_config::voters::Address;
use ottla_messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_messages::fetch_response::FetchResponse;
use ottla_system::Tasks;
use ottla_types::{LeaderEpoch, NodeId, Offset};
use std::io;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Last version of Fetch that only a leader answers. A former leader that copies the log anew would call valid offsets
/// out of range.
const NEWEST: i16 = 10;

/// The position from which one partition is fetched.
pub struct FetchFrom {
    pub topic: CompactString,
    pub partition: i32,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

/// Result of a fetch, with the requested positions.
pub struct Fetched {
    pub broker: NodeId,
    /// Lets the consumer discard data for partitions that it has moved to another offset meanwhile.
    pub asked: Vec<FetchFrom>,
    pub answer: io::Result<FetchResponse>,
}

/// A background task that sends fetch requests to one broker.
pub struct Fetcher {
    requests: mpsc::Sender<Vec<FetchFrom>>,
    /// Whether a request is in flight, or its response has not been processed yet.
    pub is_busy: bool,
    /// Number of requests so far.
    asked: usize,
    /// Dropping this cancels the task.
    _task: Tasks<()>,
}

impl Fetcher {
    /// The task connects with its first request, and again after a failure. Results arrive through `events`.
    pub fn start(
        broker: NodeId,
        address: Address,
        settings: Arc<ConsumerSettings>,
        events: mpsc::Sender<ConsumerEvent>,
    ) -> Fetcher {
        let (requests, mut wanted) = mpsc::channel::<Vec<FetchFrom>>(1);
        let mut task = Tasks::new();
        task.spawn(async move {
            let mut link = None;
            while let Some(asked) = wanted.recv().await {
                let answer = fetch(&mut link, &address, &settings, &asked).await;
                if answer.is_err() {
                    link = None;
                }
                let fetched = Fetched { broker, asked, answer };
                if events.send(ConsumerEvent::Fetched(fetched)).await.is_err() {
                    return;
                }
            }
        });
        Fetcher {
            requests,
            is_busy: false,
            asked: 0,
            _task: task,
        }
    }

    /// Starts a fetch from these positions without waiting for it.
    pub fn ask(&mut self, mut wanted: Vec<FetchFrom>) {
        // Each partition comes first in its turn, because only the first one may exceed the size limits.
        let turn = self.asked.checked_rem(wanted.len()).unwrap_or(0);
        wanted.rotate_left(turn);
        self.asked = self.asked.wrapping_add(1);
        self.is_busy = self.requests.try_send(wanted).is_ok();
    }
}

async fn fetch(
    link: &mut Option<Link>,
    address: &Address,
    settings: &ConsumerSettings,
    asked: &[FetchFrom],
) -> io::Result<FetchResponse> {
    let link = match link {
        Some(link) => link,
        None => link.insert(Link::open(address, &settings.client).await?),
    };
    let mut topics: Vec<FetchTopic> = Vec::new();
    for FetchFrom {
        topic,
        partition,
        offset,
        leader_epoch,
    } in asked
    {
        let partition = FetchPartition {
            partition: *partition,
            fetch_offset: *offset,
            current_leader_epoch: *leader_epoch,
            partition_max_bytes: settings.max_partition_bytes,
            ..FetchPartition::default()
        };
        match topics.iter_mut().find(|known| known.topic == *topic) {
            Some(known) => known.partitions.push(partition),
            None => topics.push(FetchTopic {
                topic: topic.clone(),
                partitions: vec![partition],
                ..FetchTopic::default()
            }),
        }
    }
    let request = FetchRequest {
        max_wait_ms: i32::try_from(settings.max_wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: settings.min_bytes,
        max_bytes: settings.max_bytes,
        isolation_level: settings.read_committed.into(),
        topics,
        ..FetchRequest::default()
    };
    let version = link.version::<FetchRequest>().unwrap_or(NEWEST).min(NEWEST);
    let timeout = settings.client.request_timeout;
    link.connection.call(&request, version, timeout).await
}
