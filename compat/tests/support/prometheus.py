"""The metrics of nodes, read directly or through a real Prometheus with the shipped alert rules."""

import contextlib
import re

import requests
import yaml

from harness import ROOT, free_address, wait_for_value, wait_until
from harness.process import Server
from harness.web import nodes_of, scrape

ALERTS = ROOT / "packages/helm/alerts.yaml"
DASHBOARD = ROOT / "packages/helm/dashboard.json"


def values(name, *nodes):
    """The values of a metric on these nodes, by the text of its labels. No series may appear twice."""
    found = [(series[len(name) :].strip("{}"), value) for series, value in scrape(*nodes) if name_of(series) == name]
    assert len(dict(found)) == len(found), found
    return dict(found)


def value(name, node):
    [only] = values(name, node).values()
    return only


def name_of(series):
    return series.partition("{")[0]


def minutes_as_seconds(text):
    """The only change to rules and queries: each `for` and each window is 60 times shorter. Limits stay the same."""
    return re.sub(r"(for: |\[)(\d+)m\b", r"\1\2s", text)


class Prometheus(Server):
    """Scrapes a node or a cluster every second, as the job `ottla`."""

    def __init__(self, target):
        super().__init__("prometheus")
        self.targets = [node.http for node in nodes_of(target)]
        self.address = free_address()

    def start(self):
        (self.dir / "alerts.yaml").write_text(minutes_as_seconds(ALERTS.read_text()))
        config = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": ["alerts.yaml"],
            "scrape_configs": [{"job_name": "ottla", "static_configs": [{"targets": self.targets}]}],
        }
        (self.dir / "prometheus.yml").write_text(yaml.dump(config))
        self.spawn(f"prometheus --web.listen-address={self.address}", cwd=self.dir).wait_for_log("Server is ready")
        # Rates need two samples.
        wait_for_value(lambda: len(self.query("sum_over_time(up[1m]) > 2")), len(self.targets))

    def query(self, expression):
        return self._get("query", query=expression)["result"]

    def rules(self):
        [group] = self._get("rules")["groups"]
        assert not [rule["lastError"] for rule in group["rules"] if rule["health"] == "err"]
        return {rule["name"]: rule for rule in group["rules"]}

    def active(self):
        """The names of the alerts that fire, and of those that would after their `for`."""
        return {name for name, rule in self.rules().items() if rule["alerts"]}

    def fired(self, name, **labels):
        """Waits until the alert fires with at least these labels, and returns its summary."""

        def find():
            firing = [alert for alert in self.rules()[name]["alerts"] if alert["state"] == "firing"]
            return [alert for alert in firing if alert["labels"].items() >= labels.items()]

        summary = wait_until(find, f"{name} fires with {labels}", interval=0.3)[0]["annotations"]["summary"]
        assert not re.search("<no value>|<error|  |^ ", summary), summary
        return summary

    @contextlib.contextmanager
    def fires(self, name, **labels):
        """The block causes a fault. The alert must be silent before it, and fire after it."""
        wait_until(lambda: name not in self.active(), f"{name} is silent")
        yield
        self.fired(name, **labels)

    def _get(self, path, **parameters):
        response = requests.get(f"http://{self.address}/api/v1/{path}", parameters, timeout=60)
        assert response.ok, response.text
        return response.json()["data"]
