"""Client quotas, as Ottla and Apache Kafka describe them."""

import pytest

from harness import Node, wait_for_value


@pytest.mark.parametrize("kind", ["ottla", pytest.param("kafka", marks=[pytest.mark.slow, pytest.mark.needs("kafka")])])
def test_the_values_of_a_quota_are_listed_in_kafkas_order(enter, kind):
    node = enter(Node(kind=kind))
    orders = [
        ["request_percentage", "producer_byte_rate"],
        ["consumer_byte_rate", "producer_byte_rate"],
        ["consumer_byte_rate", "request_percentage", "producer_byte_rate"],
        ["consumer_byte_rate", "controller_mutation_rate", "request_percentage"],
        ["producer_byte_rate", "consumer_byte_rate", "controller_mutation_rate", "request_percentage"],
    ]
    for user, keys in enumerate(orders):
        changes = [dict(key=key, value=1000.0, remove=False) for key in reversed(keys)]
        entity = [dict(entity_type="user", entity_name=str(user))]
        node.call("AlterClientQuotas", 1, entries=[dict(entity=entity, ops=changes)])

    def listed():
        entries = node.call("DescribeClientQuotas", 1, components=[], strict=False).entries
        return sorted([found.key for found in entry.values] for entry in entries)

    wait_for_value(listed, sorted(orders))
