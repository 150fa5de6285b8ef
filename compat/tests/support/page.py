"""What the tests of the web page share."""

import json
import struct
import urllib.parse

import pytest
import requests

from harness import Node, wait_for_value
from harness.browser import Page, chromium
from harness.settings import QUICK_GROUPS

# If the page parsed this as HTML, there would be an image.
HOSTILE = "<img src=x onerror=alert(1)>"


@pytest.fixture(scope="module")
def browser():
    with chromium() as browser:
        yield browser


@pytest.fixture
def page(browser):
    page = Page(browser)
    yield page
    page.tab.close()
    assert not page.errors


def node_with_page(settings=None, scheme=""):
    defaults = QUICK_GROUPS | {"listeners": "PLAINTEXT://127.0.0.1:$port"}
    return Node(defaults | (settings or {}), flags=f"--memory --http {scheme}127.0.0.1:0")


def quick_tier(directory):
    """Settings for a remote tier to which segments move at once."""
    settings = {"ottla.remote.storage.url": f"file://{directory}", "log.initial.task.delay.ms": 0}
    return settings | {"remote.log.manager.task.interval.ms": 50, "log.retention.check.interval.ms": 50}


def assert_renders_well(page):
    """The current view has no injected HTML, and fits on a phone and on a desktop."""
    assert page.tab.locator("img").count() == 0
    for width in 375, 1280:
        page.tab.set_viewport_size({"width": width, "height": 860})
        boxes = page.tab.locator("html, .rows, dialog, nav")
        assert boxes.evaluate_all("boxes => boxes.every(box => box.scrollWidth <= box.clientWidth)"), width


def commit(broker, group, topic, offset):
    broker.call("FindCoordinator", 0, key=group)
    request = dict(group_id=group, topics=[dict(name=topic, partitions=[dict(committed_offset=offset)])])
    wait_for_value(lambda: broker.call("OffsetCommit", 2, **request).topics[0].partitions[0].error_code, 0)


def register(port, subject, kind, schema, references=(), auth=None):
    """Returns the bytes with which the records of this schema begin."""
    url = f"http://127.0.0.1:{port}/subjects/{urllib.parse.quote(subject, safe='')}/versions"
    text = schema if kind == "PROTOBUF" else json.dumps(schema)
    response = requests.post(url, json={"schemaType": kind, "schema": text, "references": references}, auth=auth)
    assert response.ok, response.text
    return struct.pack(">bi", 0, response.json()["id"])
