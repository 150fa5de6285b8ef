use super::otlp::{encode, points, put, resource, text_attribute, within};
use super::table::Sample;
use super::*;
use ottla_config::broker::HTTP_LISTENER;

/// A push with one sum that counts since the last push.
fn push(name: &str, attributes: &[(&str, &str)], value: i64) -> Vec<u8> {
    let mut point = [&[6 << 3 | 1][..], &value.to_le_bytes()].concat();
    for (key, text) in attributes {
        put(&mut point, 7, &text_attribute(key, text));
    }
    let sum = [within(1, &point), vec![2 << 3, 1, 3 << 3, 1]].concat();
    let metric = [within(1, name.as_bytes()), within(7, &sum)].concat();
    let resource = within(1, &within(1, &text_attribute("principal", "User:forged")));
    within(1, &[resource, within(2, &within(2, &metric))].concat())
}

fn exporter() -> ClientMetrics {
    let given = [(HTTP_LISTENER.to_owned(), "127.0.0.1:0".to_owned())];
    ClientMetrics::new(&BrokerConfig::from_properties(&given.into()).unwrap())
}

fn sender<'a>(number: u128, subscribed: &'a [CompactString], connection: &Arc<()>) -> Sender<'a> {
    Sender {
        instance: Uuid(number.to_be_bytes()),
        principal: "User:a".into(),
        details: Vec::new(),
        subscribed,
        interval_ms: 1_000,
        connection: Arc::downgrade(connection),
    }
}

/// Each sample as `name label=text… value`, without the instance id.
fn lines(metrics: &ClientMetrics, now: Uptime) -> Vec<String> {
    let line = |name: &str, sample: &Sample| {
        let labels = sample.labels().skip(1).map(|(label, text)| format!(" {label}={text}"));
        format!("{name}{} {}", String::from_iter(labels), sample.value)
    };
    let families = metrics.families(now);
    let all = families.iter();
    all.flat_map(|(name, family)| family.samples.iter().map(|sample| line(name, sample)))
        .collect()
}

#[test]
fn deltas_add_up_and_a_silent_client_is_forgotten() {
    let metrics = exporter();
    let subscribed = ["org.apache.kafka.".into()];
    let connection = Arc::default();
    let wanted = push("org.apache.kafka.a.total", &[("node.id", "1")], 3);
    let both = [wanted, push("unwanted", &[], 1)].concat();
    for now in [0, 1_000] {
        let sender = sender(7, &subscribed, &connection);
        assert_eq!(metrics.export(&sender, &both, Uptime(now)), Ok(()));
    }
    let expected = "org_apache_kafka_a_total principal=User:a node_id=1 6";
    assert_eq!(lines(&metrics, Uptime(61_000)), [expected]);
    assert_eq!(lines(&metrics, Uptime(61_001)), [""; 0]);
}

#[test]
fn a_client_can_forge_neither_metrics_of_the_broker_nor_its_own_identity() {
    let metrics = exporter();
    let all = ["*".into()];
    let connection = Arc::default();
    let attributes = [("principal", "User:b"), ("__name__", "x"), ("a b", "1"), ("a.b", "2")];
    let forged = push("kafka_brokers\n", &attributes, 1);
    let sender = sender(7, &all, &connection);
    assert_eq!(metrics.export(&sender, &forged, Uptime(0)), Ok(()));
    assert_eq!(
        lines(&metrics, Uptime(0)),
        ["client_kafka_brokers_ principal=User:a a_b=2 1"]
    );

    let forwarded = encode(
        &points(&forged, |_| true).unwrap(),
        &resource(&forged).unwrap(),
        &sender.labels(),
    );
    assert_eq!(resource(&forwarded), Some(sender.labels()));
    assert_eq!(
        points(&forwarded, |_| true),
        points(&push("kafka_brokers\n", &attributes[1..], 1), |_| true)
    );
}

#[test]
fn clients_that_have_left_make_room_for_those_that_are_connected() {
    let metrics = exporter();
    let all = ["*".into()];
    let connection = Arc::default();
    let small = push("small", &[], 1);
    assert_eq!(metrics.export(&sender(1, &all, &connection), &small, Uptime(0)), Ok(()));
    let large = (0..3_000).flat_map(|number| push(&format!("{number:0300}"), &[("a", &"b".repeat(300))], 1));
    let large = Vec::from_iter(large);
    for number in 10..40 {
        let sender = sender(number, &all, &Arc::default());
        assert_eq!(metrics.export(&sender, &large, Uptime(0)), Ok(()));
    }
    assert_eq!(metrics.export(&sender(2, &all, &connection), &small, Uptime(0)), Ok(()));
    let lines = lines(&metrics, Uptime(0));
    assert!(lines.iter().map(String::len).sum::<usize>() < 32 << 20);
    assert_eq!(lines.iter().filter(|line| line.starts_with("client_small")).count(), 2);
}

#[test]
fn one_user_cannot_take_all_the_room() {
    let metrics = exporter();
    let all = ["*".into()];
    let connection = Arc::default();
    let large = (0..3_000).flat_map(|number| push(&format!("{number:0300}"), &[("a", &"b".repeat(300))], 1));
    let large = Vec::from_iter(large);
    for number in 10..31 {
        let principal = if number < 30 { "User:a" } else { "User:b" }.into();
        let sender = Sender {
            principal,
            ..sender(number, &all, &connection)
        };
        assert_eq!(metrics.export(&sender, &large, Uptime(0)), Ok(()));
    }
    let lines = lines(&metrics, Uptime(0));
    assert!(lines.iter().filter(|line| line.contains("User:b")).count() > 2_000);
}

#[test]
fn damaged_metrics_are_refused_without_a_panic() {
    let whole = push("name", &[("key", "text")], 1);
    for length in 1..whole.len() {
        assert_eq!(points(&whole[..length], |_| true), None, "{length}");
        for byte in 0..=u8::MAX {
            let mut damaged = whole.clone();
            damaged[length] = byte;
            let _ = (points(&damaged, |_| true), resource(&damaged));
        }
    }
}
