//! The recent errors of one client. Repetitions of an error share one entry.

use crate::session::clients::recent::{HeapSize, MAX_AGE};
use crate::session::clients::{age_ms, shortened};
use ottla_messages::describe_cluster_response::{self, ClientEvent};
use ottla_system::Instant;
use ottla_types::clock::milliseconds;
use ottla_types::protocol::client_event::ClientEventKind;
use std::time::Duration;

/// When a client has this many different events, a new one replaces the one that was repeated longest ago.
const MAX_EVENTS: usize = 16;
/// After a pause of this length, counting starts again.
const MAX_PAUSE: Duration = Duration::from_mins(10);

/// The events of one client. The one that happened last is at the end.
#[derive(Clone, Default)]
pub struct Events(Vec<(ClientEvent, Occurrences)>);

/// How often something has happened, and when.
#[derive(Clone, Copy)]
pub struct Occurrences {
    count: u64,
    first: Instant,
    last: Instant,
}

/// Returns an event without a subject, which the caller may complete.
pub fn event(kind: ClientEventKind, reason: &str) -> ClientEvent {
    ClientEvent {
        kind: kind.name().into(),
        reason: shortened(reason),
        ..ClientEvent::default()
    }
}

impl Events {
    pub fn add(&mut self, mut event: ClientEvent, now: Instant) {
        let denied = event.denial.as_mut().map(|denial| &mut denial.resource);
        let names = [&mut event.topic, &mut event.group, &mut event.transactional_id];
        for name in names.into_iter().chain(denied) {
            *name = shortened(name);
        }
        let position = self.0.iter().position(|(known, _)| is_repetition(known, &event));
        let earlier = position.map(|position| self.0.remove(position));
        // A new quota is not to blame for what the previous one did.
        let limit = |event: &ClientEvent| event.quota.as_ref().map(|quota| quota.limit);
        let earlier = earlier.filter(|(earlier, _)| limit(earlier) == limit(&event));
        let mut times = Occurrences::with_one_more(earlier.as_ref().map(|(_, times)| *times), now);
        if let Some(quota) = &mut event.quota {
            // The client is silent while it is throttled, so the event lasts until that time is over.
            times.last = now + milliseconds(quota.throttled_ms);
            let earlier = earlier.and_then(|(event, _)| event.quota).filter(|_| times.count > 1);
            quota.throttled_ms += earlier.map_or(0, |earlier| earlier.throttled_ms);
        }
        if self.0.len() == MAX_EVENTS {
            self.0.remove(0);
        }
        self.0.push((event, times));
    }

    pub fn describe(self, now: Instant) -> Vec<ClientEvent> {
        let recent = self.0.into_iter().filter(|(_, times)| times.last + MAX_AGE > now);
        Vec::from_iter(recent.map(|(event, times)| ClientEvent {
            occurrences: times.describe(now),
            ..event
        }))
    }
}

/// The reason is not compared, because it may contain sizes and offsets.
fn is_repetition(earlier: &ClientEvent, event: &ClientEvent) -> bool {
    let partition = |event: &ClientEvent| event.deleted.as_ref().map(|range| range.partition);
    let quota = |event: &ClientEvent| event.quota.as_ref().map(|quota| quota.key.clone());
    (&earlier.kind, earlier.error_code, &earlier.denial) == (&event.kind, event.error_code, &event.denial)
        && (&earlier.topic, &earlier.group) == (&event.topic, &event.group)
        && earlier.transactional_id == event.transactional_id
        && (partition(earlier), quota(earlier)) == (partition(event), quota(event))
}

impl Occurrences {
    pub fn with_one_more(earlier: Option<Occurrences>, now: Instant) -> Occurrences {
        let earlier = earlier.filter(|earlier| earlier.last + MAX_PAUSE > now);
        Occurrences {
            count: earlier.map_or(1, |earlier| earlier.count + 1),
            first: earlier.map_or(now, |earlier| earlier.first),
            last: now,
        }
    }

    pub fn describe(self, now: Instant) -> describe_cluster_response::Occurrences {
        describe_cluster_response::Occurrences {
            count: self.count as i64,
            first_age_ms: age_ms(self.first, now),
            last_age_ms: age_ms(self.last, now),
        }
    }
}

impl HeapSize for Events {
    fn heap_size(&self) -> usize {
        let texts: usize = self.0.iter().map(|(event, _)| event.heap_size()).sum();
        self.0.capacity() * size_of::<(ClientEvent, Occurrences)>() + texts
    }
}

impl HeapSize for ClientEvent {
    fn heap_size(&self) -> usize {
        let texts = [&self.reason, &self.topic, &self.group, &self.transactional_id];
        let denied = self.denial.iter().map(|denial| &denial.resource);
        let entity = self.quota.as_ref().map_or(&[][..], |quota| &quota.entity);
        let limited = entity.iter().flat_map(|part| &part.entity_name);
        let texts = texts.into_iter().chain(denied).chain(limited);
        size_of_val(entity) + texts.map(HeapSize::heap_size).sum::<usize>()
    }
}
