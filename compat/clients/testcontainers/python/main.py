"""Testcontainers for Python, with Ottla's images instead of the original ones: see tests/test_testcontainers.py."""

import os
import time

import requests
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from testcontainers.community.kafka import KafkaContainer, RedpandaContainer

OTTLA = os.environ["IMAGE"]
CONTAINERS = {
    "ottla": lambda: KafkaContainer(OTTLA),
    "cp-kafka": lambda: KafkaContainer("confluentinc/cp-kafka:99.9.9").with_kraft(),
    "cp-kafka with ZooKeeper": lambda: KafkaContainer("confluentinc/cp-kafka:99.9.9"),
    "redpanda": lambda: RedpandaContainer("docker.redpanda.com/redpandadata/redpanda:v99.9.9"),
}


def send_and_poll(bootstrap):
    servers = {"bootstrap.servers": bootstrap}
    admin = AdminClient(servers)
    admin.create_topics([NewTopic("orders", 3, 1)])["orders"].result(10)
    producer = Producer(servers)
    producer.produce("orders", b"one")
    assert producer.flush(10) == 0
    consumer = Consumer(servers | {"group.id": "billing", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    message = consumer.poll(10)
    assert message and message.value() == b"one", message and message.error()
    consumer.close()


for name, container in CONTAINERS.items():
    began = time.monotonic()
    try:
        with container() as kafka:
            started = time.monotonic()
            send_and_poll(kafka.get_bootstrap_server())
            if isinstance(kafka, RedpandaContainer):
                url = f"{kafka.get_schema_registry_address()}/subjects/orders-value/versions"
                assert requests.post(url, json={"schema": '"string"'}, timeout=30).json()["id"] == 1
        print("PASS", name, f"– started within {(started - began) * 1000:.0f} ms", flush=True)
    except Exception as failure:
        print("FAIL", name, "–", repr(failure), flush=True)
