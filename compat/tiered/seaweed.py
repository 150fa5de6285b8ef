"""Runs SeaweedFS as an S3 server on loopback, and sends it signed requests."""
import contextlib, hashlib, hmac, http.client, json, pathlib, subprocess, time, urllib.parse
from xml.etree import ElementTree

from node import HERE, free_ports, wait

BUCKET, REGION, ACCESS_KEY, SECRET = "tier", "us-east-1", "tester", "secret-0f-the-bucket"
# Brokers are not administrators, because SeaweedFS creates a missing bucket when an administrator writes to it.
IDENTITIES = [{"name": name, "credentials": [{"accessKey": name, "secretKey": SECRET}], "actions": actions}
              for name, actions in [("admin", ["Admin"]), (ACCESS_KEY, ["Read", "Write", "List"])]]


def aws_environment(port, secret=SECRET):
    return {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": secret, "AWS_REGION": REGION, "AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}"}


def install():
    found = subprocess.run(["bash", "-c", "source scripts/lib/prerequisites.sh; find_missing seaweedfs >&2; command -v weed"],
                           cwd=HERE.parent, stdout=subprocess.PIPE, text=True)
    if found.returncode:
        raise SystemExit("This needs SeaweedFS (`weed`), or micromamba to install it.")
    return found.stdout.strip()


class Seaweed:
    """A server with one bucket, which runs during a `with` block."""

    def __init__(self, folder):
        self.program, self.folder = install(), folder
        self.ports = {service: free_ports() for service in ("master", "volume", "filer", "s3")}
        self.port = self.ports["s3"]

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.kill()

    def start(self):
        (self.folder / "s3.json").write_text(json.dumps({"identities": IDENTITIES}))
        words = [self.program, "server", "-dir=.", "-ip=127.0.0.1", "-s3", "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=1024", "-volume.max=100",
                 "-s3.config=s3.json", "-master.telemetry=false", "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]
        for service, port in self.ports.items():
            words += [f"-{service}.port={port}", f"-{service}.port.grpc={port + 1}"]
        with open(self.folder / "log", "a") as log:
            self.process = subprocess.Popen(words, cwd=self.folder, stdout=log, stderr=log)
        try:
            wait("SeaweedFS accepts writes", self.is_writable, 120)
        except BaseException:
            self.kill()
            raise

    def is_writable(self):
        assert self.process.poll() is None, f"SeaweedFS has ended: {(self.folder / 'log').read_text()[-1500:]}"
        self.request("PUT")
        # The master holds writes back for its first 15 seconds, except the one that creates the first volume.
        return all(self.request("PUT", "probe", b"probe") is not None for _ in range(2))

    def kill(self):
        self.process.kill()
        self.process.wait()
        for service, port in self.ports.items():  # No option moves these sockets.
            pathlib.Path(f"/tmp/seaweedfs-{service}-grpc-{port + 1}.sock").unlink(missing_ok=True)

    def objects(self, prefix):
        """The ETag of each object whose key has this prefix."""
        found, marker = {}, ""
        while True:
            page = ElementTree.fromstring(self.request("GET", marker=marker, prefix=prefix))
            found |= {item.findtext("{*}Key"): item.findtext("{*}ETag") for item in page.findall("{*}Contents")}
            if page.findtext("{*}IsTruncated") != "true":
                return found
            marker = next(reversed(found))

    def request(self, method, key="", body=b"", **query):
        """Sends a request with AWS Signature Version 4. Returns the body of the response, or None for any failure."""
        path, query = f"/{BUCKET}/{key}", urllib.parse.urlencode(sorted(query.items()))
        now, digest = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256(body).hexdigest()
        headers = {"host": f"127.0.0.1:{self.port}", "x-amz-content-sha256": digest, "x-amz-date": now}
        names, scope = ";".join(headers), f"{now[:8]}/{REGION}/s3/aws4_request"
        canonical = "\n".join([method, path, query, *(f"{name}:{value}" for name, value in headers.items()), "", names, digest])
        signature = f"AWS4{SECRET}".encode()
        for step in *scope.split("/"), "\n".join(["AWS4-HMAC-SHA256", now, scope, hashlib.sha256(canonical.encode()).hexdigest()]):
            signature = hmac.digest(signature, step.encode(), "sha256")
        headers["authorization"] = f"AWS4-HMAC-SHA256 Credential=admin/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
        with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(http.client.HTTPConnection(headers["host"], timeout=60)) as server:
            server.request(method, f"{path}?{query}", body, headers)
            response = server.getresponse()
            return response.read() if response.status < 300 else None
