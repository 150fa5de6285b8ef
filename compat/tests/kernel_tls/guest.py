"""Tests that need a kernel with TLS. test_kernel_tls.py runs them in an emulated machine."""

import re
import secrets

import pytest

from harness import run
from harness.keystores import KeyStores
from support.replication import assert_identical_replicas
from support.security import assert_client_works, secured_broker, tls_cluster, tls_env

RECORDS = [secrets.token_hex(500) for _ in range(10_500)]


@pytest.fixture(scope="module")
def stores(tmp_path_factory):
    return KeyStores(tmp_path_factory.mktemp("stores"))


def test_sendfile_serves_fast_and_slow_readers(stores, tmp_path):
    strace = f"strace -D -f -qq --seccomp-bpf -e trace=sendfile -o {tmp_path}/calls"
    with secured_broker("SSL", stores.java("broker"), strace) as broker:
        broker.env = tls_env(stores, "kcat")
        broker.produce("t", RECORDS)
        assert broker.consume("t") == RECORDS
        slow_reader = f"kcat -b {broker.address} -m 20 -C -t t -e -q | (sleep 5; cat)"
        assert run("sh -c", [slow_reader], env=broker.env).stdout.split() == RECORDS
    assert sum(map(int, re.findall(r"sendfile.* = (\d+)\n", (tmp_path / "calls").read_text()))) > 20_000_000


def test_replication(stores):
    cluster = tls_cluster(stores, 3, 1)
    for node in cluster.nodes:
        node.settings["min.insync.replicas"] = 3
    with cluster:
        cluster.node(1).produce("t", RECORDS, "-X acks=all")
        for broker in cluster.brokers:
            assert broker.consume("t") == RECORDS
        cluster.node(1).wait_until_in_sync()
        assert_identical_replicas(cluster, "t")


@pytest.mark.parametrize("kind", ["PEM", "PKCS12", "JKS"])
def test_key_stores(stores, kind):
    with secured_broker("SSL", stores.java("broker", kind) | {"ssl.client.auth": "required"}) as broker:
        assert_client_works("kcat", broker.address, tls_env(stores, "kcat", kind))
