//! One step of a search through a whole topic. The browser asks for the next one, or stops.

use crate::cluster::Cluster;
use crate::http::Response;
use crate::message::Message;
use crate::messages::{MAX_BATCH_BYTES, MAX_BYTES, MAX_MESSAGES};
use crate::schemas::Schemas;
use crate::{Answer, Page, short, to_json};
use ottla_search::{Conditions, Counts, Cursor, Decoder, Found, Search};
use ottla_types::Timestamp;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::timeout;

/// The number of steps that one node runs at a time.
pub const MAX_SEARCHES: usize = 2;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
pub struct SearchForm {
    #[serde(flatten)]
    conditions: Conditions,
    cursor: Option<Cursor>,
    count: Option<usize>,
    /// Whether the matches are wanted whole, for a download.
    #[serde(default)]
    lines: bool,
}

#[derive(Serialize)]
struct SearchStep {
    messages: Vec<Message>,
    lines: Vec<String>,
    cursor: Option<Cursor>,
    /// If the newest come first: the matches from this time on can be shown, because later steps find only older ones.
    horizon: Option<Timestamp>,
    /// The offsets that this step has read, and those after it.
    passed: i64,
    left: i64,
    #[serde(flatten)]
    counts: Counts,
}

pub async fn step(page: &Page, cluster: &mut Cluster, form: SearchForm, schemas: Option<Schemas>) -> Answer {
    let topic = short(&form.conditions.topic)?;
    let busy = |_| Response::text(429, "Other searches are running on this broker. Try again.");
    let _permit = timeout(QUEUE_TIMEOUT, page.searches.acquire()).await.map_err(busy)?;
    let mut search = Search::new(
        &mut cluster.client,
        &form.conditions,
        Decoder::new(schemas.as_ref()),
        MAX_BATCH_BYTES,
    )?;
    let mut cursor = match form.cursor {
        Some(cursor) => cursor,
        None => search.begin().await?,
    };
    let before = cursor.left();
    let count = form.count.unwrap_or(MAX_MESSAGES).clamp(1, MAX_MESSAGES);
    let (mut messages, mut lines, mut bytes) = (Vec::new(), Vec::new(), 0);
    // 32 MiB, or 16 MiB if the node has 1 GiB.
    let max_line_bytes = ottla_system::memory_budget(256 << 20) / 8;
    let mut collect = |found: Found<'_>| {
        if form.lines {
            let line = found.to_line_within(topic, max_line_bytes);
            bytes += line.len();
            lines.push(line);
        } else {
            let message = Message::of(found, false);
            bytes += message.bytes;
            messages.push(message);
        }
        messages.len() < count && bytes < MAX_BYTES
    };
    let stepped = search.step(&mut cursor, &mut collect).await;
    let left = cursor.left();
    // After some progress, the next step reports the error if it is still there.
    if left == before {
        stepped?;
    }
    to_json(&SearchStep {
        messages,
        lines,
        horizon: cursor.horizon().filter(|_| form.conditions.newest_first),
        cursor: (left > 0).then_some(cursor),
        passed: before - left,
        left,
        counts: search.counts,
    })
}
