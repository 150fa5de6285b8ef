"""A service that charges a customer for each order in a topic, in two versions."""

import json

from confluent_kafka import Consumer, KafkaException


class BuggyBilling:
    """Assumes that each order arrives once. But Kafka delivers it again if its offset could not be committed."""

    def __init__(self):
        self.charges = []  # Stands for a table in a database.

    def charge(self, order):
        self.charges.append(order)

    def run(self, bootstrap_servers, stopping):
        consumer = Consumer(
            {
                "bootstrap.servers": bootstrap_servers,
                "group.id": "billing",
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
            }
        )
        consumer.subscribe(["orders"])
        while not stopping.is_set():
            message = consumer.poll(0.1)
            if message is None or message.error():
                continue
            self.charge(json.loads(message.value()))
            try:
                consumer.commit(message, asynchronous=False)
            except KafkaException as error:
                print("The commit has failed:", error.args[0].str())
        consumer.close()


class Billing(BuggyBilling):
    """Is idempotent: the id of an order is a unique key of the charges."""

    def charge(self, order):
        if all(charge["id"] != order["id"] for charge in self.charges):
            self.charges.append(order)
