use super::*;
use ottla_messages::describe_cluster_response::ExceededQuota;
use ottla_types::protocol::client_event::ClientEventKind::RequestFailed;
use std::net::Ipv4Addr;
use std::time::Duration;

fn name(client_id: &str) -> ClientName {
    ClientName::new("alice", Ipv4Addr::LOCALHOST.into(), Some(client_id))
}

fn failure(topic: &str) -> ClientEvent {
    ClientEvent {
        topic: topic.into(),
        ..event(RequestFailed, "")
    }
}

fn connect<'a>(clients: &'a Clients, client_id: &str) -> TrackedConnection<'a> {
    let activity = Arc::new(Activity::new(Ipv4Addr::LOCALHOST.into()));
    activity.note_request(10, Instant::now());
    activity.identify(name(client_id), |_| {});
    clients.track(activity)
}

#[test]
fn traffic_is_summed_over_open_and_closed_connections() {
    let clients = Clients::default();
    drop(connect(&clients, "a"));
    let _open = [connect(&clients, "a"), connect(&clients, "a"), connect(&clients, "b")];
    let (described, _) = clients.describe(Some("a"), Instant::now());
    let [client] = &described[..] else {
        panic!("{described:?}")
    };
    assert_eq!(
        (client.bytes_in, client.connections.len(), client.closed_connections),
        (30, 2, 1)
    );
}

#[test]
fn invented_names_use_limited_memory_and_do_not_push_out_a_recurring_error() {
    let (clients, start) = (Clients::default(), Instant::now());
    let long = "x".repeat(30_000);
    for number in 0..20_000 {
        let now = start + Duration::from_millis(number);
        clients.note_event(name(&format!("{number}{long}")), failure(&long), now);
        clients.note_event(name("many topics"), failure(&format!("{number}{long}")), now);
        clients.note_event(name("recurring"), failure("t"), now);
    }
    let (described, omitted) = clients.describe(None, start);
    let bytes: usize = described.iter().map(response_bytes).sum();
    assert!(bytes <= MAX_TABLE_BYTES && omitted == 0, "{bytes}");
    let recurring = described.iter().find(|client| client.client_id == "recurring");
    assert_eq!(recurring.unwrap().events[0].occurrences.count, 20_000);
}

#[test]
fn short_lived_clients_do_not_push_out_the_errors_of_others() {
    let clients = Clients::default();
    clients.note_event(name("failing"), failure("t"), Instant::now());
    (0..30_000).for_each(|number| drop(connect(&clients, &number.to_string())));
    let (described, _) = clients.describe(None, Instant::now());
    assert!(described.len() < 30_000 && described[0].client_id == "failing");
}

#[test]
fn throttle_time_is_counted_anew_when_the_quota_changes() {
    let (clients, now) = (Clients::default(), Instant::now());
    for (limit, expected_ms) in [(10.0, 500), (10.0, 1000), (100.0, 500)] {
        let mut throttled = failure("");
        throttled.quota = Some(ExceededQuota {
            limit,
            throttled_ms: 500,
            ..ExceededQuota::default()
        });
        clients.note_event(name("a"), throttled, now);
        let events = clients.describe(None, now).0.remove(0).events;
        let times_ms = Vec::from_iter(
            events
                .iter()
                .flat_map(|event| &event.quota)
                .map(|quota| quota.throttled_ms),
        );
        assert_eq!(times_ms, [expected_ms]);
    }
}

#[test]
fn an_error_is_counted_anew_after_a_pause_and_forgotten_after_an_hour() {
    let (clients, start) = (Clients::default(), Instant::now());
    let at = |minutes| start + Duration::from_mins(minutes);
    let count = |minutes| {
        Some(
            clients.describe(None, at(minutes)).0.first()?.events[0]
                .occurrences
                .count,
        )
    };
    for (minute, expected) in [(0, 1), (9, 2), (18, 3), (28, 1)] {
        clients.note_event(name("a"), failure("t"), at(minute));
        assert_eq!(count(minute), Some(expected));
    }
    assert_eq!((count(87), count(88)), (Some(1), None));
}
