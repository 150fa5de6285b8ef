"""Does what the first test of a user does: smoke.py BOOTSTRAP TOPIC [--again] creates a topic, subscribes, sends a record and polls it.

With --again it only reads the record of the first run. CLIENT may have more librdkafka configuration as JSON. Prints the broker's advertised address.
"""
import json, os, sys, time

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

bootstrap, topic, again = sys.argv[1], sys.argv[2], sys.argv[3:] == ["--again"]
quiet = {"bootstrap.servers": bootstrap, "log_level": 0} | json.loads(os.environ.get("CLIENT", "{}"))
if not again:
    admin = AdminClient(quiet)
    admin.create_topics([NewTopic(topic, 1, 1)], request_timeout=10)[topic].result(10)
consumer = Consumer(quiet | {"group.id": f"{topic}-{again}", "auto.offset.reset": "earliest"})
consumer.subscribe([topic])
if not again:
    producer = Producer(quiet)
    producer.produce(topic, b"hello")
    producer.flush(10)
until, message = time.monotonic() + 10, None
while (message is None or message.error()) and time.monotonic() < until:
    message = consumer.poll(0.1)
consumer.close()
if message is None or message.error() or message.value() != b"hello":
    sys.exit(f"no record within 10 seconds: {message and message.error()}")
print(*(f"{broker.host}:{broker.port}" for broker in AdminClient(quiet).list_topics(timeout=10).brokers.values()))
