"""SeaweedFS as an S3 server on loopback. It needs the prerequisite `weed`."""

import contextlib
import json
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from .network import free_port
from .process import Server
from .waiting import wait_until

BUCKET = "tier"
REGION = "us-east-1"
ACCESS_KEY = "tester"
SECRET = "secret-0f-the-bucket"
# Brokers are not administrators, because SeaweedFS creates a missing bucket when an administrator writes to it.
IDENTITIES = [
    {"name": name, "credentials": [{"accessKey": name, "secretKey": SECRET}], "actions": actions}
    for name, actions in [("admin", ["Admin"]), (ACCESS_KEY, ["Read", "Write", "List"])]
]
COMMAND = """weed server -dir=. -ip=127.0.0.1 -s3 -s3.port.iceberg=0 -s3.config=s3.json -s3.localSocket=s3.sock
    -master.volumeSizeLimitMB=1024 -master.telemetry=false -volume.max=100 -filer.localSocket=filer.sock"""
may_fail = contextlib.suppress(BotoCoreError, ClientError)


def aws_environment(port, secret=SECRET):
    credentials = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": secret}
    return credentials | {"AWS_REGION": REGION, "AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}"}


class SeaweedFS(Server):
    """A server with one bucket."""

    def __init__(self, dir=None):
        super().__init__("SeaweedFS", dir)
        self.ports = {service: free_port(2) for service in ("master", "volume", "filer", "s3")}
        self.port = self.ports["s3"]
        self.url = f"http://127.0.0.1:{self.port}"
        session = boto3.Session("admin", SECRET, region_name=REGION)
        s3 = session.resource("s3", endpoint_url=self.url, config=Config(retries={"max_attempts": 0}))
        self.bucket = s3.Bucket(BUCKET)

    def start(self):
        (self.dir / "s3.json").write_text(json.dumps({"identities": IDENTITIES}))
        ports = (f"-{service}.port={port} -{service}.port.grpc={port + 1}" for service, port in self.ports.items())
        self.spawn(COMMAND, *ports, cwd=self.dir)
        # The master holds writes back for its first 15 seconds, except the one that creates the first volume.
        for _ in range(2):
            self.put("probe", b"probe")

    def close(self):
        super().close()
        for service, port in self.ports.items():  # No option moves these sockets.
            Path(f"/tmp/seaweedfs-{service}-grpc-{port + 1}.sock").unlink(missing_ok=True)

    def objects(self, prefix):
        """The ETag of each object whose key has this prefix."""
        return {found.key: found.e_tag for found in self.bucket.objects.filter(Prefix=prefix)}

    def get(self, key):
        """The content of an object, or None."""
        with may_fail:
            return self.bucket.Object(key).get()["Body"].read()

    def put(self, key, content):
        def attempt():
            self.assert_running()
            with may_fail:
                self.bucket.create()
            with may_fail:
                return self.bucket.put_object(Key=key, Body=content)

        wait_until(attempt, "SeaweedFS accepts a write", 120, interval=0.2)
