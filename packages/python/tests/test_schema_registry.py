"""Tests the option `schema_registry`."""

import json
from urllib.request import ProxyHandler, Request, build_opener

import pytest
from ottla import Broker


def ask(broker, path, body=None):
    data = body and json.dumps(body).encode()
    request = Request(broker.schema_registry_url + path, data, {"Content-Type": "application/json"})
    with build_opener(ProxyHandler({})).open(request, timeout=30) as response:
        return json.load(response)


@pytest.mark.parametrize("brokers", [1, 3])
def test_a_reset_empties_the_registry_and_a_restore_brings_it_back(brokers):
    with Broker(brokers=brokers, schema_registry=True) as broker:
        assert ask(broker, "/subjects/orders-value/versions", {"schema": '"string"'})["id"] == 1
        broker.snapshot("registered")
        broker.reset()
        assert ask(broker, "/subjects") == []
        assert ask(broker, "/subjects/other-value/versions", {"schema": '"int"'})["id"] == 2
        broker.restore("registered")
        assert ask(broker, "/subjects") == ["orders-value"]
        assert ask(broker, "/schemas/ids/1")["schema"] == '"string"'


def test_the_registry_is_off_by_default(ottla):
    assert ottla.schema_registry_url is None


def test_the_url_is_also_known_if_a_setting_turns_the_registry_on():
    with Broker(ottla_schema_registry_listeners="127.0.0.1:0") as broker:
        assert ask(broker, "/subjects") == []
