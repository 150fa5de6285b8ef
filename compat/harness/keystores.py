"""Certificates and keys, in each kind of store that openssl and keytool make."""

import ssl

from .process import run
from .settings import write_properties

PASSWORD = "store-password"
SUFFIXES = {"PEM": "pem", "PKCS12": "p12", "JKS": "jks"}
# The listeners of a `Cluster` keep their names, but require TLS with client certificates.
TLS_LISTENERS = {"listener.security.protocol.map": "CONTROLLER:SSL,PLAINTEXT:SSL", "ssl.client.auth": "required"}


class KeyStores:
    """A certificate authority in `ca.pem`, and signed keys for `broker` and `client`."""

    def __init__(self, dir):
        self.dir = dir
        request = "openssl req -x509 -newkey rsa:2048 -nodes -days 30"
        self._run(request, "-keyout ca.key -out ca.pem -subj /CN=authority -addext keyUsage=keyCertSign")
        signed = "-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE"
        hosts = "-addext subjectAltName=DNS:localhost,IP:127.0.0.1"
        # Java 17 cannot read keys with the current default encryption of openssl.
        for name, encryption in ("broker", ""), ("client", "-v1 PBE-SHA1-3DES"):
            self._run(request, signed, hosts, f"-keyout {name}.key -out {name}.crt -subj /O=Ottla/CN={name}")
            key = self._run(f"openssl pkcs8 -topk8 {encryption} -in {name}.key -passout pass:{PASSWORD}")
            (dir / f"{name}.pem").write_text(key + (dir / f"{name}.crt").read_text())
            self._run(
                f"openssl pkcs12 -export -inkey {name}.key -in {name}.crt -passout pass:{PASSWORD} -out {name}.p12"
            )

    def java(self, name, kind="PEM"):
        """The settings of a broker, or of a client in Java."""
        keys, trusted = (self.dir / f"{owner}.{SUFFIXES[kind]}" for owner in (name, "ca"))
        if not keys.exists():
            source = f"-srckeystore {name}.p12 -srcstorepass {PASSWORD}"
            self._run(
                f"keytool -importkeystore {source} -deststoretype JKS -deststorepass {PASSWORD} -destkeystore", keys
            )
        if not trusted.exists():
            source = "-noprompt -alias ca -file ca.pem"
            self._run(f"keytool -importcert {source} -storetype {kind} -storepass {PASSWORD} -keystore", trusted)
        settings = {"ssl.key.password": PASSWORD}
        for store, file in ("keystore", keys), ("truststore", trusted):
            settings |= {f"ssl.{store}.type": kind, f"ssl.{store}.location": file}
            if kind != "PEM":
                settings[f"ssl.{store}.password"] = PASSWORD
        return settings

    def librdkafka(self, kind="PEM"):
        if kind == "PKCS12":
            keys = {"ssl.keystore.location": self.dir / "client.p12", "ssl.keystore.password": PASSWORD}
        else:
            keys = {"ssl.certificate.location": self.dir / "client.crt", "ssl.key.location": self.dir / "client.key"}
        return keys | {"ssl.ca.location": self.dir / "ca.pem"}

    def context(self):
        """For a client in Python."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.dir / "ca.pem")
        context.load_cert_chain(self.dir / "client.crt", self.dir / "client.key")
        return context

    def give_to_clients(self, *targets):
        """Makes `call`, `tool` and `client_config` of these nodes or clusters use TLS."""
        protocol = {"security.protocol": "SSL"}
        properties = write_properties(self.dir / "client.properties", self.java("client") | protocol)
        for target in targets:
            target.tls = self.context()
            target.client_settings = self.librdkafka() | protocol
            target.client_properties = properties

    def _run(self, *command):
        return run(*command, cwd=self.dir).stdout
