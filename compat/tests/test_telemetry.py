"""Metrics that clients push (KIP-714)."""

import re

import pytest
import requests
from confluent_kafka import Producer

from harness import KAFKA, Node, Process, wait_until


@pytest.mark.needs("kafka")
def test_metrics_of_java_and_librdkafka_appear_once_among_those_of_the_broker(enter):
    broker = enter(Node(flags="--memory --port $port --http 127.0.0.1:$second_port"))
    broker.tool("configs --alter --entity-type client-metrics --entity-name all --add-config metrics=*,interval.ms=500")
    options = f"--bootstrap-server {broker.bootstrap} --topic t --command-property client.id=java"
    enter(Process("Java's producer").spawn(KAFKA.tool("console-producer"), options))
    producer = Producer(broker.client_config({"client.id": "python"}))

    def samples(pattern):
        producer.produce("t", "value")
        producer.flush(60)
        metrics = requests.get(f"http://127.0.0.1:{broker.second_port}/metrics").text
        return re.findall(rf"^(org_apache_{pattern}.*) (\S+)$", metrics, re.MULTILINE)

    for client, metric in ("java", "connection_creation_total"), ("python", "node_request_latency_max"):
        pattern = f'kafka_producer_{metric}{{.*client_id="{client}"'
        wait_until(lambda: any(float(value) > 0 for _, value in samples(pattern)), f"{client} has pushed {metric}")
    series = [name for name, _ in samples("")]
    assert len(series) == len(set(series))
