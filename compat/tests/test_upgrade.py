"""A cluster of an earlier build is upgraded node by node under load, and goes back, as docs/releasing.md promises."""

import json
import re

import pytest
import requests

from harness import Cluster, free_address, ottla, wait_until
from harness.load.checked import CheckedLoad, broker_settings
from support.earlier_builds import earlier_build

pytestmark = [pytest.mark.slow, pytest.mark.needs("kafka")]


def test_upgrade_and_way_back_keep_records_offsets_and_schemas(pytestconfig, enter, tmp_path):
    previous = earlier_build(pytestconfig.option.previous)
    cluster = Cluster(3, 0, broker_settings(tmp_path / "tier"))
    for node in cluster.nodes:
        node.binary = previous
    schemas = Schemas(cluster)
    load = enter(CheckedLoad(enter(cluster), tmp_path / "streams", rate=60))
    features = feature_levels(cluster)
    assert "metadata.version" in features

    def check():
        schemas.register_on_each_node()
        # This includes the reader of the tier, so each mix of builds deletes local segments, and reads their copies.
        load.wait_for_progress()
        load.read_from_the_start()
        schemas.assert_unchanged()
        assert feature_levels(cluster) == features

    check()
    for program in ottla(), previous:
        for node in cluster.nodes:
            node.stop(timeout=120)
            node.binary = program
            cluster.start()
            cluster.wait_until_in_sync()
            check()
    print(f"{load.finish()} records and {len(schemas.ids)} schemas")


def feature_levels(cluster):
    levels = dict(re.findall(r"Feature: (\S+).*FinalizedVersionLevel: (\S+)", cluster.tool("features describe")))
    # A later build may know more features, which must be off.
    return {feature: level for feature, level in levels.items() if level != "0"}


class Schemas:
    """Turns on the registry of each node, and remembers the ids that they have given."""

    def __init__(self, cluster):
        self.addresses = [free_address() for _ in cluster.nodes]
        for node, address in zip(cluster.nodes, self.addresses):
            node.settings["ottla.schema.registry.listeners"] = address
        # By subject and version: the id, and the request that has registered it.
        self.ids = {}

    def register_on_each_node(self):
        """Adds a version to one subject of each format."""
        for address in self.addresses:
            version = len(self.ids) // len(FORMATS) + 1
            for subject, text in FORMATS.items():
                body = {"schemaType": subject, "schema": text(range(1, version + 1))}
                id = ask(address, f"subjects/{subject}/versions", body)["id"]
                assert id not in {known for known, _ in self.ids.values()}
                self.ids[subject, version] = id, body

    def assert_unchanged(self):
        for address in self.addresses:
            for (subject, version), (id, body) in self.ids.items():
                found = ask(address, f"subjects/{subject}", body)
                assert (found["id"], found["version"]) == (id, version)
                assert ask(address, f"schemas/ids/{id}")["schema"] == found["schema"]


def ask(address, path, body=None):
    """Repeats a request while the registry is starting, or has no leader."""

    def attempt():
        try:
            response = requests.request("POST" if body else "GET", f"http://{address}/{path}", json=body, timeout=60)
        except requests.ConnectionError:
            return None
        assert response.ok or response.status_code >= 500, f"{path}: {response.text}"
        return response.ok and response.json()

    return wait_until(attempt, f"{address} answers {path}")


def avro(numbers):
    fields = [{"name": f"f{number}", "type": "int", "default": 0} for number in numbers]
    return json.dumps({"type": "record", "name": "Order", "fields": fields})


def protobuf(numbers):
    fields = " ".join(f"int32 f{number} = {number};" for number in numbers)
    return f'syntax = "proto3"; message Order {{ {fields} }}'


def json_schema(numbers):
    properties = {f"f{number}": {"type": "integer"} for number in numbers}
    return json.dumps({"type": "object", "properties": properties, "additionalProperties": False})


FORMATS = {"AVRO": avro, "PROTOBUF": protobuf, "JSON": json_schema}
