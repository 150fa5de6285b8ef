"""A real client and three brokers. The first test is the example in README.md."""

from contextlib import closing

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient


def test_acknowledged_record_survives_the_death_of_its_leader(cluster):
    cluster.create_topic("orders")
    producer = Producer(cluster.client_config({"acks": "all"}))
    producer.produce("orders", b"first")
    assert producer.flush(60) == 0

    cluster.leader("orders").kill()

    with closing(Consumer(cluster.client_config({"group.id": "billing", "auto.offset.reset": "earliest"}))) as consumer:
        consumer.subscribe(["orders"])
        assert consumer.poll(60).value() == b"first"


def test_deleted_records_do_not_return_with_a_new_leader(cluster):
    cluster.create_topic("orders")
    producer = Producer(cluster.client_config({"acks": "all"}))
    for value in (b"deleted", b"kept"):
        producer.produce("orders", value)
    assert producer.flush(60) == 0
    admin = AdminClient(cluster.client_config())
    [deletion] = admin.delete_records([TopicPartition("orders", 0, 1)]).values()
    assert deletion.result(60).low_watermark == 1

    cluster.leader("orders").kill()

    with closing(Consumer(cluster.client_config({"group.id": "billing", "auto.offset.reset": "earliest"}))) as consumer:
        consumer.subscribe(["orders"])
        assert consumer.poll(60).value() == b"kept"
