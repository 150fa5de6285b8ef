"""Logins by GSSAPI, with a KDC of the test's own. The variable OTTLA_GSSAPI may name a build with that feature."""

import contextlib
import os
import random
import time

import psutil
import pytest
from confluent_kafka import KafkaError

from harness import Process, Proxy, free_address, ottla, run, wait_until
from harness.wire import Connection
from support import security
from support.cargo import build_with_all_features
from support.security import create_topics_with_both_tools, sasl_addresses

PACKAGES = ["krb5-kdc", "krb5-admin-server", "krb5-user", "libsasl2-modules-gssapi-mit"]
pytestmark = [pytest.mark.slow, pytest.mark.needs("kafka", "kcat", *(f"deb:{package}" for package in PACKAGES))]
with_short_tickets = pytest.mark.parametrize("kdc", ["20s"], indirect=True)

KRB5_CONF = """[libdefaults]
default_realm = OTTLA.TEST
dns_lookup_kdc = false
[realms]
OTTLA.TEST = {{
  kdc = {address}
  kdc_listen = {address}
  kdc_tcp_listen = {address}
  database_name = {dir}/principals
  key_stash_file = {dir}/stash
  max_life = {life}
}}
"""


@pytest.fixture
def kdc(request, monkeypatch, enter):
    """It knows the principals kafka/localhost, for brokers, and alice. The parameter is the life of tickets."""
    monkeypatch.setenv("OTTLA", os.environ.get("OTTLA_GSSAPI") or str(build_with_all_features()))
    kdc = enter(Process("the KDC"))
    config = kdc.dir / "krb5.conf"
    life = getattr(request, "param", "1h")
    config.write_text(KRB5_CONF.format(address=free_address(), dir=kdc.dir, life=life))
    monkeypatch.setenv("KRB5_CONFIG", str(config))
    monkeypatch.setenv("KRB5_KDC_PROFILE", str(config))
    monkeypatch.setenv("KRB5CCNAME", f"FILE:{kdc.dir}/tickets")
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", f"-Djava.security.krb5.conf={config}")
    run("kdb5_util create -s -P master")
    for principal in "kafka/localhost", "alice":
        run("kadmin.local addprinc -randkey", principal)
        run("kadmin.local ktadd -k", keytab(kdc, principal), principal)
    kdc.spawn("krb5kdc -n").wait_for_log("starting")
    return kdc


@pytest.fixture
def broker(kdc, enter):
    login = {"listener.name.sasl_plaintext.gssapi.sasl.jaas.config": jaas_config(kdc, "kafka/localhost")}
    settings = login | security.AUTHORIZER | {"sasl.enabled.mechanisms": "GSSAPI", "super.users": "User:alice"}
    return enter(security.secured_broker("SASL_PLAINTEXT", settings))


def keytab(kdc, principal):
    return kdc.dir / f"{principal.split('/')[0]}.keytab"


def jaas_config(kdc, principal):
    options = f'keyTab="{keytab(kdc, principal)}" principal="{principal}@OTTLA.TEST" serviceName="kafka"'
    return f"com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true {options};"


def alice(kdc, client="java"):
    if client == "java":
        login = {"sasl.jaas.config": jaas_config(kdc, "alice")}
    else:
        login = {"sasl.kerberos.principal": "alice", "sasl.kerberos.keytab": keytab(kdc, "alice")}
    return security.client_env(kdc.dir, login | {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "GSSAPI"})


def kerberos_cluster(kdc, brokers, controller, settings):
    login = {"sasl.jaas.config": jaas_config(kdc, "kafka/localhost")}
    return security.sasl_cluster(brokers, controller, "GSSAPI", login, settings | {"default.replication.factor": 2})


def authenticate(broker, token):
    """Returns the error code, or None if the broker closes the connection."""
    with Connection(broker.address) as connection:
        assert connection.call("SaslHandshake", 1, mechanism="GSSAPI").error_code == 0
        with contextlib.suppress(ConnectionError):
            return connection.call("SaslAuthenticate", 1, auth_bytes=token).error_code


def test_tools_and_clients_log_in_with_a_ticket(kdc, broker):
    address = f"localhost:{broker.port}"
    create_topics_with_both_tools([address], alice(kdc))
    for client in "kcat", "java":
        security.assert_client_works(client, address, alice(kdc, client))


def test_clients_without_a_ticket_are_refused(broker):
    noise = random.Random(1).randbytes
    header = bytes.fromhex("6082010006092a864886f7120102020100")
    for token in b"", b"\0", header, header + noise(300), noise(60_000), b"\x60\x84\xff\xff\xff\xff" + noise(50):
        assert authenticate(broker, token) in (KafkaError.SASL_AUTHENTICATION_FAILED, None)
    assert run("kcat -m 3 -L -b", broker.address, check=False).returncode != 0
    broker.assert_running()


def test_a_replayed_token_closes_the_connection(kdc, broker):
    """With an error code, a client whose token is mistaken for a replay would not retry."""
    traffic = bytearray()

    def record(data):
        traffic.extend(data)
        return True

    with contextlib.closing(Proxy(broker.port, record)) as proxy:
        run(f"kcat -m 10 -L -b localhost:{proxy.port}", env=alice(kdc, "kcat"))
    # The DER header of a token contains its length.
    token = bytes(traffic[traffic.index(b"\x60\x82") :])
    assert authenticate(broker, token[: 4 + int.from_bytes(token[2:4], "big")]) is None


@pytest.mark.parametrize("controller", ["ottla", "kafka"])
def test_nodes_of_ottla_and_kafka_log_in_to_each_other(kdc, controller):
    with kerberos_cluster(kdc, "ottla kafka", controller, {"min.insync.replicas": 2}) as cluster:
        create_topics_with_both_tools(sasl_addresses(cluster), alice(kdc))
        cluster.wait_until_in_sync()


@with_short_tickets
def test_nodes_renew_their_tickets(kdc):
    with kerberos_cluster(kdc, 2, 1, {"connections.max.reauth.ms": 3000}) as cluster:
        end = time.monotonic() + 45
        while time.monotonic() < end:
            create_topics_with_both_tools(sasl_addresses(cluster), alice(kdc))
        cluster.wait_until_in_sync()


@with_short_tickets
def test_a_silent_kdc_does_not_hold_up_clients_that_need_no_ticket(kdc, enter):
    # Brokers retry at once, while the Kerberos library waits for half a minute.
    quick_retries = {"socket.connection.setup.timeout.ms": 100, "replica.fetch.backoff.ms": 50}
    cluster = enter(kerberos_cluster(kdc, 2, 1, quick_retries | {"connections.max.reauth.ms": 1000}))
    create_topics_with_both_tools(sasl_addresses(cluster), alice(kdc))
    with kdc.paused():
        end = time.monotonic() + 60
        while time.monotonic() < end:
            for broker in cluster.brokers:
                assert broker.metadata()
                assert psutil.Process(broker.popen.pid).num_threads() < 60
    create = f"topics --create --if-not-exists --topic again --bootstrap-server {sasl_addresses(cluster)[0]}"
    login = ["--command-config", alice(kdc)["CLIENT_PROPERTIES"]]
    wait_until(lambda: run(ottla(), create, login, check=False).returncode == 0, "logins work again")
    cluster.wait_until_in_sync()
