"""Every case of the client matrix with every library, on one broker and on three.

To test another broker: pytest tests/test_clients.py -k one_broker --bootstrap HOST:PORT
"""

import collections
import contextlib
import itertools
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import COMPAT, Cluster, Node, matrix
from harness.install import build_tools
from harness.settings import REPLICATED
from support import require, slow

PARALLEL_CLIENTS = 5


def all_pairs(quick_clients, quick_cases):
    quick = set(itertools.product(quick_clients, quick_cases))
    pairs = itertools.product(matrix.CLIENTS, matrix.CASES)
    return pytest.mark.parametrize("client, case", [pair if pair in quick else slow(*pair) for pair in pairs])


@all_pairs(["kcat", "confluent-kafka-python", "java", "franz-go", "kafkajs"], matrix.CASES)
def test_client_works_with_one_broker(runs_on_broker, client, case):
    assert_passed(runs_on_broker[client].result()[case])


@all_pairs(["confluent-kafka-python"], ["acks-all", "group-consumer", "txn-offsets"])
def test_client_works_with_three_brokers(runs_on_cluster, client, case):
    assert_passed(runs_on_cluster[client].result()[case])


def assert_passed(result):
    if result.status == "SKIP":
        pytest.skip("the client library lacks this feature")
    assert result.status == "PASS", result.reason


@pytest.fixture(scope="module")
def runs_on_broker(request):
    yield from run_selected(request, lambda: Node(flags="--port $port"), replicas=1)


@pytest.fixture(scope="module")
def runs_on_cluster(request):
    settings = REPLICATED | {"group.initial.rebalance.delay.ms": 0}
    yield from run_selected(request, lambda: Cluster(settings=settings), replicas=3)


def run_selected(request, make_brokers, replicas):
    """Yields a future for each client with the results of its selected cases. Clients mostly wait, so they overlap."""
    selected = collections.defaultdict(list)
    for test in request.session.items:
        if request.fixturename in test.fixturenames:
            selected[test.callspec.params["client"]].append(test.callspec.params["case"])

    def run(client):
        require(*build_tools(COMPAT / "clients" / client), *matrix.NEEDS.get(client, []))
        return matrix.run(client, bootstrap, selected[client], replicas)

    with contextlib.ExitStack() as stack:
        bootstrap = request.config.option.bootstrap or stack.enter_context(make_brokers()).address
        pool = ThreadPoolExecutor(PARALLEL_CLIENTS)
        stack.callback(pool.shutdown, cancel_futures=True)
        yield {client: pool.submit(run, client) for client in selected}
