"""The same consumer as in QueueWorker.java, but with librdkafka: queue_worker.py BROKERS POISON JOURNAL."""

import collections
import io
import random
import sys

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

brokers, poison = sys.argv[1], int(sys.argv[2])
journal = io.FileIO(sys.argv[3], "a")
consumer = ShareConsumer(
    {
        "bootstrap.servers": brokers,
        "group.id": "workers",
        "share.acknowledgement.mode": "explicit",
        "reconnect.backoff.max.ms": 200,
        "topic.metadata.refresh.interval.ms": 2000,
        "log_level": 0,
    }
)
consumer.subscribe(["jobs"])
while True:
    try:
        lines = collections.defaultdict(str)
        for message in consumer.poll(0.5) or []:
            outcome = (
                "release" if message.offset() % poison == 0 else random.choice(["release", "reject", *["accept"] * 8])
            )
            consumer.acknowledge(message, AcknowledgeType[outcome.upper()])
            index = message.partition()
            lines[index] += f"sent {index} {message.offset()} {message.delivery_count()} {outcome}\n"
        journal.write("".join(lines.values()).encode())
        for partition, error in consumer.commit_sync(10).items():
            if not error:
                journal.write(lines[partition.partition].replace("sent", "confirmed").encode())
    except KafkaException as error:
        print(error, file=sys.stderr)
