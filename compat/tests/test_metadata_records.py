"""For the same requests, Apache Kafka and Ottla must write the same records into their metadata logs."""

import collections
import json
import re

import pytest

from harness import KAFKA, PROGRAMS, Node, kafka_tool, ottla, run
from support.cargo import cargo_test

pytestmark = [pytest.mark.slow, pytest.mark.needs("kafka")]


def test_admin_requests_give_the_same_responses_and_records():
    responses, records = {}, {}
    for kind in "kafka", "ottla":
        with Node(kind=kind) as node:
            responses[kind] = run(KAFKA.java(PROGRAMS / "Script.java"), node.bootstrap).stdout.splitlines()
            node.stop()
            records[kind] = metadata_batches(node)
    assert responses["ottla"] == responses["kafka"]
    assert records["ottla"] == records["kafka"] != []


def test_the_exchanges_with_a_controller_give_the_same_records():
    # Sessions must not expire before the last script of protocol-tests/controller.
    settings = {"broker.session.timeout.ms": 12000, "auto.leader.rebalance.enable": "false"}
    records = {}
    for kind in "kafka", "ottla":
        node = Node(settings, kind, id=100, roles="controller")
        node.cluster_id = "bW9ja2NsdXN0ZXJpZDEyMw"
        with node:
            cargo_test("--test exchanges a_controller", CONTROLLER_SERVERS=node.address, OTTLA=ottla())
            node.stop()
            records[kind] = metadata_batches(node)
    assert records["ottla"] == records["kafka"] != []


def metadata_batches(node):
    """The sorted records of each batch from the first topic on, without those that depend only on time."""
    log = node.data / "__cluster_metadata-0/00000000000000000000.log"
    batches, is_fenced, ids = [], {}, collections.defaultdict(dict)
    texts = kafka_tool("dump-log --cluster-metadata-decoder --files", log).stdout.split("\nbaseOffset")
    parsed = (list(map(json.loads, re.findall(r"(?m)payload: (\{.*\})$", text))) for text in texts)
    for records in without_eligibility_during_moves(without_eligibility_of_unregistered_brokers(parsed)):
        batch = []
        for record in records:
            broker, fenced = record["data"].get("brokerId"), record["data"].get("fenced")
            if record["type"] == "REGISTER_BROKER_RECORD":
                is_fenced[broker] = fenced is not False
            elif record["type"] == "BROKER_REGISTRATION_CHANGE_RECORD" and fenced:
                if fenced == 1 and is_fenced.get(broker):
                    continue  # The session of a broker that is already fenced has expired.
                is_fenced[broker] = fenced == 1
            if (batches or batch or record["type"] == "TOPIC_RECORD") and record["type"] != "NO_OP_RECORD":
                batch.append(json.dumps(normalize("", record, ids)))
        if batch:
            batches.append(sorted(batch))
    return batches


def without_eligibility_of_unregistered_brokers(batches):
    """A listed difference: Ottla removes them from the eligible replicas at once, and Kafka when they return."""
    unregistered = set()
    for records in batches:
        brokers = {record["type"]: record["data"].get("brokerId") for record in records}
        leaving, returning = brokers.get("UNREGISTER_BROKER_RECORD"), brokers.get("REGISTER_BROKER_RECORD")
        if leaving is not None or returning in unregistered:
            unregistered = (unregistered | {leaving}) - {returning, None}
            for record in records:
                record["data"].pop("eligibleLeaderReplicas", None)
            records = [record for record in records if set(record["data"]) != {"topicId", "partitionId"}]
        yield records


def without_eligibility_during_moves(batches):
    """A listed difference: only in Kafka, new replicas raise the minimum below which others stay eligible."""
    adding = {}
    for records in batches:
        for data in (record["data"] for record in records if record["type"] == "PARTITION_CHANGE_RECORD"):
            partition = data["topicId"], data["partitionId"]
            adding[partition] = data.get("addingReplicas", adding.get(partition))
            if adding[partition]:
                data.pop("eligibleLeaderReplicas", None)
        yield records


def normalize(field, value, ids):
    """Replaces each id by the number of its first appearance."""
    if isinstance(value, dict):
        return {key: normalize(key, inner, ids) for key, inner in sorted(value.items())}
    if isinstance(value, list):
        items = [normalize(field, inner, ids) for inner in value]
        return sorted(items, key=str) if field == "entity" else items
    if field in ("topicId", "incarnationId", "directories", "logDirs", "cordonedLogDirs"):
        known = ids[field if field.endswith("Id") else "directory"]
        return known.setdefault(value, len(known))
    return "*" if field == "brokerEpoch" else value
