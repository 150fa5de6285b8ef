import os
import signal

from kafka import KafkaConsumer, KafkaProducer
from ottla import Broker


def test_orders_arrive(ottla):
    producer = KafkaProducer(bootstrap_servers=ottla.bootstrap_servers)
    producer.send("orders", b"one").get(10)
    consumer = KafkaConsumer(
        "orders", bootstrap_servers=ottla.bootstrap_servers, auto_offset_reset="earliest", consumer_timeout_ms=10000
    )
    assert next(consumer).value == b"one"


def test_a_broker_ends_though_a_forked_worker_lives():
    with Broker():
        worker = os.fork() or signal.pause()
    os.kill(worker, signal.SIGKILL)
    os.waitpid(worker, 0)
