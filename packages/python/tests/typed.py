"""compat/tests/test_packages.py checks this file with `mypy --strict`."""

from ottla import Broker


def hits() -> int:
    with Broker(topics=["orders:6"], num_partitions=3) as broker, broker.hold(api="Produce") as rule:
        broker.clear()
        broker.kill(broker.bootstrap_servers)  # type: ignore[arg-type]
        return rule.wait(timeout=1.5)
