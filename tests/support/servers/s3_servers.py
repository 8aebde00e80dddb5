"""S3 servers that are not AWS, on free loopback ports: SeaweedFS (`weed`) and moto (`moto_server`).

A test fails if its program is not on the PATH. `.ci/install-tools` installs both.

    with running(SeaweedFS(tmp_path / "s3")) as server:
        server.make_bucket("backups")
        ...  # processes get `server.environment`; `server.kill()` and `server.start()` are an outage
"""

import json
import os
import secrets
import subprocess
from contextlib import closing, contextmanager
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from tests.support.children import DYING_WITH_PARENT
from tests.support.ports import free_ports
from tests.support.tools import find_tool
from tests.support.waiting import wait_until

HOST = "127.0.0.1"


class Server:
    """A server with its files and its log in `folder`. It keeps its port over restarts."""

    program: str

    def __init__(self, folder: Path):
        self.path = find_tool(self.program)
        self.folder = folder
        self.port, *self.other_ports = free_ports(8)
        self.endpoint = f"http://{HOST}:{self.port}"
        self.key_id, self.secret = f"AKIA{secrets.token_hex(8).upper()}", secrets.token_hex(20)
        self.process = None
        folder.mkdir(parents=True, exist_ok=True)

    @property
    def environment(self):
        """The variables that lead Quorate here. They leave AWS_ACCESS_KEY_ID to Quorate's own clients."""
        return {
            "AWS_ENDPOINT_URL_S3": self.endpoint,
            "QUORATE_S3_ACCESS_KEY_ID": self.key_id,
            "QUORATE_S3_SECRET_ACCESS_KEY": self.secret,
        }

    def client(self):
        """A boto3 client, which closes at the end of a `with`."""
        config = Config(
            s3={"addressing_style": "path"},
            retries={"total_max_attempts": 1},
            request_checksum_calculation="when_required",
            proxies={},
        )
        session = boto3.Session(self.key_id, self.secret, region_name="us-east-1")
        return closing(session.client("s3", endpoint_url=self.endpoint, config=config))

    def make_bucket(self, name):
        with self.client() as client:
            client.create_bucket(Bucket=name)

    def arguments(self):
        raise NotImplementedError

    def start(self):
        """Return when the server takes writes."""
        # SeaweedFS would take AWS's variables for an identity.
        variables = {name: text for name, text in os.environ.items() if name[:4] != "AWS_"}
        with (self.folder / "server.log").open("ab") as log:
            self.process = subprocess.Popen(
                [*DYING_WITH_PARENT, self.path, *self.arguments()],
                cwd=self.folder,
                env=variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        self.wait_until_serving()

    def wait_until_serving(self):
        with self.client() as client:
            wait_until(lambda: self._takes_writes(client), 120, f"{self.program} serves", 0.5)

    def _takes_writes(self, client):
        assert self.process.poll() is None, (self.folder / "server.log").read_text()[-3000:]
        try:
            if not client.list_buckets()["Buckets"]:
                client.create_bucket(Bucket="probe")
            client.put_object(Bucket="probe", Key="probe", Body=b"probe")
        except (BotoCoreError, ClientError):
            return False
        return True

    def kill(self):
        """SIGKILL. SeaweedFS has its objects again after `start`; moto has none."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()


class Moto(Server):
    """Checks no signature."""

    program = "moto_server"

    def arguments(self):
        return ["--host", HOST, "--port", str(self.port)]


class SeaweedFS(Server):
    """Master, volume server, filer and S3 gateway in one process. Checks signatures."""

    program = "weed"

    def arguments(self):
        key = {"accessKey": self.key_id, "secretKey": self.secret}
        identity = {"name": "tests", "credentials": [key], "actions": ["Admin", "Read", "Write"]}
        (self.folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        parts = ("master", "volume", "filer")
        ports = ["s3.port.grpc", *(f"{part}.port{end}" for part in parts for end in ("", ".grpc"))]
        return [
            "server",
            f"-dir={self.folder}",
            f"-ip={HOST}",
            f"-ip.bind={HOST}",
            "-master.telemetry=false",
            "-master.volumeSizeLimitMB=256",
            "-volume.max=1000",
            "-filer.localSocket=filer.sock",
            "-s3",
            "-s3.config=s3.json",
            "-s3.localSocket=s3.sock",
            "-s3.port.iceberg=0",
            f"-s3.port={self.port}",
            *(f"-{name}={port}" for name, port in zip(ports, self.other_ports, strict=True)),
        ]


@contextmanager
def running(server):
    try:
        server.start()
        yield server
    finally:
        server.kill()
