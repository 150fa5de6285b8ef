"""Tests both versions of the service: without faults, with a rule, and with chaos."""

import contextlib
import json
import os
import re
import subprocess
import threading
import unittest
import urllib.request

from billing import Billing, BuggyBilling
from confluent_kafka import Producer

ORDERS = [{"id": number, "cents": 100 + number} for number in range(10)]
CHAOS = f"--chaos={os.environ.get('SEED', 1)}"
# The commit of the third order fails, as if the group had rebalanced in the meantime.
LOST_COMMIT = {"match": {"api": "OffsetCommit", "group": "billing"}, "do": {"error": "ILLEGAL_GENERATION"}, "skip": 2}


@contextlib.contextmanager
def ottla(*options):
    """Starts a broker. Yields a function that calls its test controls."""
    command = [
        os.environ.get("OTTLA", "ottla"),
        "--memory",
        "--port=0",
        "--until-input-ends",
        "--test-controls=0",
        "--topic=orders",
        *options,
    ]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(command, text=True, **pipes) as broker:
        output = ""
        while "listens on" not in output:
            output += next(broker.stdout)
        url = re.search(r"The test controls are at (\S+)", output)[1]

        def controls(path, body=None):
            data = body and json.dumps(body).encode()
            request = urllib.request.Request(url + path, data, {"Content-Type": "application/json"})
            with urllib.request.urlopen(request) as response:
                return json.load(response)

        try:
            yield controls
        finally:
            broker.communicate()  # Closes the broker's input, which stops it.


def bill(service, *options, rule=None):
    """Sends the orders, runs the service until it has committed them all, and returns its charges."""
    with ottla(*options) as controls:
        if rule:
            controls("/faults", rule)
        servers = controls("/cluster")["bootstrap_servers"]
        producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
        for order in ORDERS:
            producer.produce("orders", json.dumps(order))
        producer.flush()
        producer.close()

        stopping = threading.Event()
        thread = threading.Thread(target=service.run, args=(servers, stopping))
        thread.start()
        try:
            controls("/groups/billing?topic=orders&lag=0&wait_ms=60000")
        finally:
            stopping.set()
            thread.join()
    return service.charges


class CorrectedService(unittest.TestCase):
    def test_charges_each_order_once(self):
        self.assertEqual(bill(Billing()), ORDERS)

    def test_charges_each_order_once_if_a_commit_fails(self):
        self.assertEqual(bill(Billing(), rule=LOST_COMMIT), ORDERS)

    def test_charges_each_order_once_with_chaos(self):
        self.assertEqual(bill(Billing(), CHAOS), ORDERS)


class BuggyService(unittest.TestCase):
    def test_the_plain_test_misses_the_bug(self):
        self.assertEqual(bill(BuggyBilling()), ORDERS)

    def test_a_rule_finds_the_bug(self):
        self.assertEqual(bill(BuggyBilling(), rule=LOST_COMMIT).count(ORDERS[2]), 2)

    def test_chaos_finds_the_bug(self):
        self.assertGreater(len(bill(BuggyBilling(), CHAOS)), len(ORDERS))
