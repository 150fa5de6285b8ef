"""The CPU time that TLS 1.3 and logins cost the brokers of --peers."""

import ssl
from concurrent.futures import ProcessPoolExecutor

from harness import free_address, run
from harness.wire import Connection, encode_request

CLIENTS = 4
KEYS = {"ECDSA P-256": "ec -pkeyopt ec_paramgen_curve:P-256", "RSA 2048": "rsa:2048"}
PLAIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="a" user_a="a";'


def bench_handshakes(bench):
    """Full handshakes with ECDSA and RSA keys, and with a PLAIN login."""
    count = bench.options.requests // CLIENTS

    def connect_from_all_clients(peer):
        with ProcessPoolExecutor(CLIENTS) as pool:
            for client in [pool.submit(connect, peer.tls_address, bench.dir, count, protocol) for _ in range(CLIENTS)]:
                client.result()

    def measure(peer):
        rate = count * CLIENTS / peer.cpu_during(connect_from_all_clients, peer)
        return {f"{protocol} with {key}: handshakes per CPU second": rate}

    for key, protocol in ("ECDSA P-256", "SSL"), ("RSA 2048", "SSL"), ("ECDSA P-256", "SASL_SSL"):
        peers = start_peers(bench, key, protocol)
        bench.compare(measure, peers, warm_ups=2)
        for peer in peers.values():
            peer.close()


def bench_fetch(bench):
    """Fetches without TLS and with AES-128-GCM."""
    volume = 2e6 * bench.options.megabytes
    request = encode_request("Fetch", 11, topics=[dict(topic="t", partitions=[dict(partition_max_bytes=50_000_000)])])

    def cost(peer, address, tls=None):
        before = peer.cpu()
        received = 0
        with Connection(address, tls) as connection:
            while received < volume:
                connection.socket.sendall(request)
                size = len(connection.receive_frame())
                assert size > 1_000_000, "a fetch has returned no records"
                received += size
        return (peer.cpu() - before) / received * 1e9

    def measure(peer):
        encrypted = cost(peer, peer.tls_address, client_context(bench.dir))
        return {"without TLS: CPU s/GB": cost(peer, peer.address), "AES-128-GCM: CPU s/GB": encrypted}

    peers = start_peers(bench, "ECDSA P-256", "SSL")
    for peer in peers.values():
        peer.with_topics(t=1).kbench("rawproduce", topic="t", partitions=1, batch=900_000, secs=60, bytes=volume / 5)
    bench.compare(measure, peers)


def start_peers(bench, key, protocol):
    """Each gets a second listener at its `tls_address`."""
    subject = "-subj /CN=broker -addext subjectAltName=IP:127.0.0.1"
    run("openssl req -x509 -nodes -keyout key.pem -out certificate.pem -newkey", KEYS[key], subject, cwd=bench.dir)
    (bench.dir / "store.pem").write_text(run("cat key.pem certificate.pem", cwd=bench.dir).stdout)
    peers = {}
    for name in bench.peer_names:
        address = free_address()
        settings = {
            "listeners": f"PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$second_port,{protocol}://{address}",
            "ssl.cipher.suites": "TLS_AES_128_GCM_SHA256",
            "ssl.enabled.protocols": "TLSv1.3",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": bench.dir / "store.pem",
            "sasl.enabled.mechanisms": "PLAIN",
            "listener.name.sasl_ssl.plain.sasl.jaas.config": PLAIN,
        }
        peers[name] = bench.peer(name, settings, controllers=0)
        peers[name].start()
        peers[name].tls_address = address
    return peers


def client_context(directory):
    return ssl.create_default_context(cafile=directory / "certificate.pem")


def connect(address, directory, count, protocol):
    """Connects `count` times, always with a new TLS session."""
    for _ in range(count):
        with Connection(address, client_context(directory)) as connection:
            if protocol == "SASL_SSL":
                connection.call("SaslHandshake", 1, mechanism="PLAIN")
                assert connection.call("SaslAuthenticate", 1, auth_bytes=b"\0a\0a").error_code == 0
            else:
                connection.call("Metadata", 1, topics=[])
