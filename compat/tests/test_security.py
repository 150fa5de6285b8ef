"""Real clients and Kafka's nodes over TLS with each kind of key store, and with each kind of login but Kerberos."""

import base64
import http.server
import json
import threading
import time

import jwt
import pytest
from jwt.algorithms import RSAAlgorithm

from harness import Node, matrix, wait_until
from harness.keystores import PASSWORD, KeyStores
from harness.settings import QUICK_GROUPS, REPLICATED
from support import security, slow
from support.replication import MIXES
from support.security import assert_client_works, client_env, secured_broker, tls_env

pytestmark = pytest.mark.needs("kafka", "kcat", "openssl")

CLIENTS = ["kcat", "java", slow("confluent-kafka-python")]
# The librdkafka of Debian's kcat checks SCRAM nonces wrongly, also with Apache Kafka.
LOGINS = [
    ("kcat", "PLAIN"),
    *(("java", mechanism) for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER")),
    *(slow("confluent-kafka-python", mechanism) for mechanism in ("PLAIN", "SCRAM-SHA-512")),
]
PACKAGE = "org.apache.kafka.common.security"
OAUTH = f"{PACKAGE}.oauthbearer.OAuthBearer"
OAUTH_LOGIN = {
    "sasl.jaas.config": f'{OAUTH}LoginModule required clientId="admin" clientSecret="{PASSWORD}";',
    "sasl.login.callback.handler.class": f"{OAUTH}LoginCallbackHandler",
}
# Java only opens the URLs in this list.
ALLOW_URLS = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls="


@pytest.fixture(scope="module")
def stores(tmp_path_factory):
    stores = KeyStores(tmp_path_factory.mktemp("stores"))
    # The certificate authority signs tokens as well.
    key = RSAAlgorithm(RSAAlgorithm.SHA256).prepare_key((stores.dir / "ca.key").read_text()).public_key()
    keys = [RSAAlgorithm.to_jwk(key, as_dict=True) | {"kid": "one", "use": "sig"}]
    (stores.dir / "keys.json").write_text(json.dumps({"keys": keys}))
    (stores.dir / "token").write_text(token(stores, seconds=36000))
    return stores


def token(stores, seconds):
    now = int(time.time())
    claims = {"sub": "admin", "aud": "ottla", "scope": "kafka", "iat": now, "exp": now + seconds}
    return jwt.encode(claims, (stores.dir / "ca.key").read_text(), "RS256", headers={"kid": "one"})


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize("kind", ["PEM", "PKCS12", "JKS"])
def test_tls_with_client_certificates(stores, kind, client, scale):
    with secured_broker("SSL", stores.java("broker", kind) | {"ssl.client.auth": "required"}) as broker:
        assert_client_works(client, broker.address, tls_env(stores, client, kind), scale(security.CASES, matrix.CASES))


@pytest.mark.slow
@pytest.mark.parametrize("mix", ["ottla", "under_kafka"])
def test_a_cluster_with_only_tls_listeners(stores, mix):
    with security.tls_cluster(stores, *MIXES[mix]) as cluster:
        for client in "kcat", "java", "confluent-kafka-python":
            assert_client_works(client, cluster.bootstrap, tls_env(stores, client), replicas=3)


@pytest.mark.parametrize(("client", "mechanism"), LOGINS)
@pytest.mark.parametrize("protocol", ["SASL_PLAINTEXT", "SASL_SSL"])
def test_login(stores, sasl_broker, protocol, client, mechanism):
    port = sasl_broker.second_port if protocol == "SASL_SSL" else sasl_broker.port
    env = login_env(stores, client, protocol, mechanism)
    assert_client_works(client, f"127.0.0.1:{port}", env, ["acks-all", "group-classic"])


def test_the_right_to_create_a_topic_is_enough_to_create_it():
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    with Node({"authorizer.class.name": authorizer, "allow.everyone.if.no.acl.found": "true"}) as node:
        node.tool("acls --add --allow-principal User:ANONYMOUS --operation Create --topic orders")
        wait_until(lambda: "orders" in node.tool("acls --list"), "the broker knows the ACL")
        assert node.tool("topics --create --topic orders") == "Created topic orders.\n"
        assert "Request failed" not in node.log()


@pytest.fixture(scope="module")
def sasl_broker(stores):
    settings = {
        "listeners": "SASL_PLAINTEXT://127.0.0.1:$port,SASL_SSL://127.0.0.1:$second_port",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": f"file://{stores.dir}/keys.json",
        "sasl.oauthbearer.expected.audience": "ottla",
        "sasl.oauthbearer.allow.unverified.issuer": "true",
        "super.users": "User:admin",
    }
    for listener in "listener.name.sasl_plaintext", "listener.name.sasl_ssl":
        settings[f"{listener}.plain.sasl.jaas.config"] = jaas_config("PLAIN", f'user_admin="{PASSWORD}"')
        settings[f"{listener}.oauthbearer.sasl.server.callback.handler.class"] = f"{OAUTH}ValidatorCallbackHandler"
    with secured_broker("SASL_PLAINTEXT", settings | security.AUTHORIZER | stores.java("broker", "PKCS12")) as broker:
        admin = login_env(stores, "java", "SASL_PLAINTEXT", "PLAIN")["CLIENT_PROPERTIES"]
        for bits in 256, 512:
            credential = f"SCRAM-SHA-{bits}=[password={PASSWORD}]"
            broker.tool("configs --alter --user admin --add-config", credential, "--command-config", admin)
        yield broker


def jaas_config(mechanism, options=""):
    module = "plain.PlainLoginModule" if mechanism == "PLAIN" else "scram.ScramLoginModule"
    return f'{PACKAGE}.{module} required username="admin" password="{PASSWORD}" {options};'


def login_env(stores, client, protocol, mechanism):
    url = f"file://{stores.dir}/token"
    if client != "java":
        login = {"sasl.username": "admin", "sasl.password": PASSWORD, "ssl.ca.location": stores.dir / "ca.pem"}
    elif mechanism == "OAUTHBEARER":
        login = stores.java("client", "PKCS12") | OAUTH_LOGIN | {"sasl.oauthbearer.token.endpoint.url": url}
    else:
        login = stores.java("client", "PKCS12") | {"sasl.jaas.config": jaas_config(mechanism)}
    env = client_env(stores.dir, login | {"security.protocol": protocol, "sasl.mechanism": mechanism})
    return env | {"JAVA_TOOL_OPTIONS": ALLOW_URLS + url}


@pytest.mark.slow
@pytest.mark.parametrize("client", ["java", "confluent-kafka-python"])
def test_unsigned_tokens_need_a_setting_and_cause_a_warning(tmp_path, client):
    key = "ottla.sasl.oauthbearer.unsecured.enable"
    module = f'{OAUTH}LoginModule required unsecuredLoginStringClaim_sub="admin";'
    settings = security.AUTHORIZER | {
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER",
        "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config": module,
        "super.users": "User:admin",
    }
    with pytest.raises(AssertionError, match=f"(?s)has ended.*{key}=true"), secured_broker("SASL_PLAINTEXT", settings):
        pass

    librdkafka = {"enable.sasl.oauthbearer.unsecure.jwt": "true", "sasl.oauthbearer.config": "principal=admin"}
    login = {"sasl.jaas.config": module} if client == "java" else librdkafka
    env = client_env(tmp_path, login | {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"})
    with secured_broker("SASL_PLAINTEXT", settings | {key: "true"}) as broker:
        broker.wait_for_log(f"WARN.*accepts unsigned tokens.*{key}")
        assert_client_works(client, broker.address, env, ["acks-all", "group-classic"])


@pytest.mark.slow
@pytest.mark.parametrize("controller", ["ottla", "kafka"])
def test_nodes_log_in_to_each_other_with_tokens_and_renew_them(stores, provider, controller, monkeypatch):
    url = f"http://127.0.0.1:{provider.server_port}"
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", f"{ALLOW_URLS}{url}/keys,{url}/token")
    oauth = {
        "sasl.oauthbearer.expected.audience": "ottla",
        "sasl.oauthbearer.allow.unverified.issuer": "true",
        "sasl.oauthbearer.jwks.endpoint.url": f"{url}/keys",
        "sasl.oauthbearer.token.endpoint.url": f"{url}/token",
    }
    client = OAUTH_LOGIN | oauth | {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"}
    env = client_env(stores.dir, client)
    login = OAUTH_LOGIN | {"sasl.server.callback.handler.class": f"{OAUTH}ValidatorCallbackHandler"}
    settings = QUICK_GROUPS | REPLICATED | oauth
    with security.sasl_cluster("ottla kafka ottla", controller, "OAUTHBEARER", login, settings) as cluster:
        addresses = security.sasl_addresses(cluster)
        security.create_topics_with_both_tools(addresses, env)
        assert_client_works("java", ",".join(addresses), env, replicas=3)
        provider.issued = 0
        wait_until(lambda: provider.issued >= 8, "all nodes have renewed their tokens")
        cluster.wait_until_in_sync()


@pytest.fixture
def provider(stores):
    """An identity provider. It publishes its keys, and issues short-lived tokens for the right password."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.respond(200, (stores.dir / "keys.json").read_text())

        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            if self.headers["Authorization"] != "Basic " + base64.b64encode(f"admin:{PASSWORD}".encode()).decode():
                return self.respond(401, '{"error": "invalid_client"}')
            server.issued += 1
            self.respond(200, json.dumps({"access_token": token(stores, 20), "token_type": "Bearer", "expires_in": 20}))

        def respond(self, status, text):
            self.send_response(status)
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text.encode())

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.issued = 0
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()
