"""Requests to the HTTP listener of a node."""

import requests

from .network import free_address


def with_http(target):
    """Gives a node, or all nodes of a cluster, an HTTP listener at `node.http`. Call this before the start."""
    for node in nodes_of(target):
        node.http = node.settings["ottla.http.listener"] = free_address()
    return target


def nodes_of(target):
    return getattr(target, "nodes", [target])


def get(node, path, timeout=60):
    return requests.get(f"http://{node.http}{path}", timeout=timeout)


def scrape(*nodes):
    """Pairs of a series, which is a name with its labels, and its value."""
    lines = [line for node in nodes for line in get(node, "/metrics").text.splitlines() if line[0] != "#"]
    return [(series, float(value)) for series, value in (line.rsplit(" ", 1) for line in lines)]
