"""Tests that were written for Testcontainers. compat/tests/test_packages.py gives them the guide's conftest.py."""

from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient


def test_order_is_stored(bootstrap_servers):
    producer = Producer({"bootstrap.servers": bootstrap_servers})
    errors = []
    producer.produce("orders", b"one", on_delivery=lambda error, _: errors.append(error))
    producer.flush(30)
    assert errors == [None]


def test_broker_has_id_0(bootstrap_servers):
    assert Producer({"bootstrap.servers": bootstrap_servers}).list_topics(timeout=30).brokers[0]


def test_schema_is_registered(schema_registry_url):
    registry = SchemaRegistryClient({"url": schema_registry_url})
    assert registry.register_schema("orders-value", Schema('"string"')) == 1
