//! Testcontainers for Rust, with images of Ottla in the place of those it knows: see tests/test_testcontainers.py.
use rskafka::client::ClientBuilder;
use rskafka::client::partition::{Compression, UnknownTopicHandling};
use rskafka::record::Record;
use std::collections::HashMap;
use std::error::Error;
use std::time::{Duration, Instant};
use testcontainers_modules::kafka::{apache, confluent};
use testcontainers_modules::testcontainers::{Image, ImageExt};
use testcontainers_modules::testcontainers::bollard::models::PortBinding;
use testcontainers_modules::testcontainers::core::ContainerPort;
use testcontainers_modules::testcontainers::runners::AsyncRunner;
use tokio::time::timeout;

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

#[tokio::main]
async fn main() {
    say("apache/kafka-native", start(apache::Kafka::default(), apache::KAFKA_PORT).await);
    let with_jvm = apache::Kafka::default().with_jvm_image();
    say("apache/kafka", start(with_jvm, apache::KAFKA_PORT).await);
    say("confluentinc/cp-kafka", start(confluent::Kafka::default(), confluent::KAFKA_PORT).await);
}

fn say(name: &str, outcome: Result<Duration>) {
    match outcome {
        Ok(took) => println!("PASS {name} – started within {} ms", took.as_millis()),
        Err(failure) => println!("FAIL {name} – {failure}"),
    }
}

async fn start(image: impl Image, port: ContainerPort) -> Result<Duration> {
    // Older versions of podman say an address that the module understands only if they were told one.
    let outside = PortBinding {
        host_ip: Some("127.0.0.1".to_owned()),
        host_port: None,
    };
    let bindings = HashMap::from([(port.to_string(), Some(vec![outside]))]);
    let began = Instant::now();
    let kafka = image
        .with_tag("99.9.9")
        .with_host_config_modifier(move |config| config.port_bindings = Some(bindings.clone()))
        .start()
        .await?;
    let took = began.elapsed();
    let address = format!("127.0.0.1:{}", kafka.get_host_port_ipv4(port).await?);
    timeout(Duration::from_secs(20), send_and_poll(address)).await??;
    Ok(took)
}

async fn send_and_poll(address: String) -> Result {
    let client = ClientBuilder::new(vec![address]).build().await?;
    client.controller_client()?.create_topic("orders", 3, 1, 10_000).await?;
    let partition = client
        .partition_client("orders", 0, UnknownTopicHandling::Retry)
        .await?;
    let record = Record {
        key: None,
        value: Some(b"one".to_vec()),
        headers: Default::default(),
        timestamp: Default::default(),
    };
    partition
        .produce(vec![record.clone()], Compression::NoCompression)
        .await?;
    let (fetched, _) = partition.fetch_records(0, 1..100_000, 5_000).await?;
    match fetched.iter().any(|fetched| fetched.record.value == record.value) {
        true => Ok(()),
        false => Err("not the record that was sent".into()),
    }
}
