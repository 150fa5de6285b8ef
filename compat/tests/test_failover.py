"""A real client and three brokers. This is the example in README.md."""

from contextlib import closing

from confluent_kafka import Consumer, Producer


def test_acknowledged_record_survives_the_death_of_its_leader(cluster):
    cluster.create_topic("orders")
    producer = Producer(cluster.client_config({"acks": "all"}))
    producer.produce("orders", b"first")
    assert producer.flush(60) == 0

    cluster.leader("orders").kill()

    with closing(Consumer(cluster.client_config({"group.id": "billing", "auto.offset.reset": "earliest"}))) as consumer:
        consumer.subscribe(["orders"])
        assert consumer.poll(60).value() == b"first"
