"""Real key services on free loopback ports: Vault, and moto for KMS. `s3_servers.running` runs one."""

import json
import signal
import urllib.request
from contextlib import closing, contextmanager

import boto3

from runtime.process.key_files import KeyPair
from tests.cluster.harness import http_get
from tests.support.servers.s3_servers import HOST, Moto, Server
from tests.support.waiting import wait_until


@contextmanager
def silent(server):
    """An outage in which the server keeps its keys."""
    server.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        server.process.send_signal(signal.SIGCONT)


class MotoKms(Moto):
    """It decrypts with a disabled key too, so it cannot show refusals."""

    @property
    def flags(self):
        credentials = self.folder / "credentials"
        credentials.write_text(KeyPair(self.key_id, self.secret).as_file())
        return f"--kms-endpoint={self.endpoint}", f"--kms-credentials-file={credentials}"

    def new_key(self):
        session = boto3.Session(self.key_id, self.secret, region_name="us-east-1")
        with closing(session.client("kms", endpoint_url=self.endpoint)) as kms:
            return kms.create_key()["KeyMetadata"]["Arn"]


class Vault(Server):
    """A development server with a transit engine, and a token that has the policy of the docs."""

    program = "vault"

    def arguments(self):
        return [
            "server",
            "-dev",
            "-dev-no-store-token",
            f"-dev-root-token-id={self.secret}",
            f"-dev-listen-address={HOST}:{self.port}",
        ]

    @property
    def flags(self):
        return (
            f"--vault-transit={self.endpoint}/v1/transit",
            f"--vault-token-file={self.folder / 'token'}",
        )

    def wait_until_serving(self):
        wait_until(
            lambda: "Development mode should" in (self.folder / "server.log").read_text(),
            120,
            "vault serves",
        )
        assert http_get(f"{self.endpoint}/v1/sys/health")[0] == 200
        self.call("sys/mounts/transit", type="transit")
        self.allow("*")
        self.renew_token()

    def allow(self, names):
        paths = {
            f"transit/{call}/{names}": {"capabilities": ["update"]}
            for call in ("datakey/plaintext", "encrypt", "decrypt")
        }
        self.call("sys/policies/acl/quorate", policy=json.dumps({"path": paths}))

    def renew_token(self):
        created = self.call("auth/token/create", policies=["quorate"], no_default_policy=True)
        self.token = created["auth"]["client_token"]
        (self.folder / "token").write_text(f"{self.token}\r\n")

    def new_key(self, name="orders", **members):
        self.call(f"transit/keys/{name}", **members)
        return f"arn:aws:kms:us-east-1:000000000000:key/vault/{name}"

    def call(self, path, method="POST", **members):
        request = urllib.request.Request(
            f"{self.endpoint}/v1/{path}",
            json.dumps(members).encode(),
            {"X-Vault-Token": self.secret},
            method=method,
        )
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
            request, timeout=30
        ) as answer:
            return json.loads(answer.read() or "{}")
