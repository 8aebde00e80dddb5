"""The steps by which an operator closes a running cluster and rotates its keys, and the signed load beside them."""

import base64
import json
import os
import re
import subprocess
import sys
import threading
from collections import Counter
from contextlib import contextmanager

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError, ConnectionClosedError

from runtime.access.secret_cipher import MasterKey
from runtime.process.key_files import KeyPair, read_access_key
from tests import NO_AWS_ACCOUNT
from tests.cluster.harness import ROOT, LocalCluster, http_get
from tests.support.waiting import wait_until

TABLE = "things"
ITEM = {"pk": {"S": "kept-in-the-data-files"}}
STRANGER = KeyPair("AKIASTRANGER00000000", "the-secret-of-a-stranger")
PAUSE_S = 0.03
FLAGS = ("--routers=2", "--audit-items=*")


def policy(*actions):
    statement = {"Effect": "Allow", "Action": actions, "Resource": "*"}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


class Operator:
    """Works on a cluster, and remembers every secret and everything that the cluster has said."""

    def __init__(self, cluster: LocalCluster, region="us-east-1"):
        self.cluster = cluster
        self.secrets, self.signatures, self.outputs = set(), set(), []
        self.load, self.served, self.failures = {}, Counter(), []
        self.allows_reset = False
        self._session = boto3.Session(region_name=region)

    @property
    def root(self):
        return read_access_key(self.cluster.data_dir / "root.key")

    def client(self, service, key):
        """A client that retries no answer. Each request has a new connection, so that all routers get some."""
        self.secrets |= {key.secret, key.token} - {None}
        client = self._session.client(
            service,
            endpoint_url=self.cluster.http,
            aws_access_key_id=key.key_id,
            aws_secret_access_key=key.secret,
            aws_session_token=key.token,
            config=Config(retries={"total_max_attempts": 1}, proxies={}),
        )
        client.meta.events.register("before-send", self._sending)
        client.meta.events.register("needs-retry", self._retry_delay)
        return client

    def _retry_delay(self, attempts, caught_exception, **_):
        """Allow each stop of a router one reset connection.

        Linux resets a connection that reaches a shared port between a listener's last `accept` and its `close`.
        """
        if (
            attempts == 1
            and isinstance(caught_exception, ConnectionClosedError)
            and self.allows_reset
        ):
            self.allows_reset = False
            return 0.01
        return None

    def _sending(self, request, **_):
        request.headers["Connection"] = "close"
        self.signatures.add(request.headers["Authorization"][-64:])

    def run(self, *arguments, key=None, code=0):
        """Run a `quorate` command, which signs with `key` or else with the data directory's root key."""
        environment = {
            name: text for name, text in os.environ.items() if not name.startswith("AWS_")
        }
        environment |= NO_AWS_ACCOUNT | {"QUORATE_DATA_DIR": str(self.cluster.data_dir)}
        if key is not None:
            environment |= {
                "AWS_ACCESS_KEY_ID": key.key_id,
                "AWS_SECRET_ACCESS_KEY": key.secret,
                "AWS_SESSION_TOKEN": key.token or "",
            }
        done = subprocess.run(
            [sys.executable, "-m", "admin", *arguments],
            cwd=ROOT, env=environment, capture_output=True, text=True, timeout=200, check=False,
        )  # fmt: skip
        self.outputs.append(said := done.stdout + done.stderr)
        assert done.returncode == code, said
        return said

    def metrics(self):
        """Of all routers and admins."""
        pages = [
            http_get(each["metrics"], 20)[1]
            for each in self.cluster.processes()
            if each["role"] != "storagenode"
        ]
        self.outputs += pages
        return pages

    def wait_for_mode(self, mode):
        line = f'quorate_auth_mode{{mode="{mode}"}} 1'
        wait_until(lambda: all(line in page for page in self.metrics()), 60, mode, 0.2)

    def refusal(self, key):
        """The code with which a read by this key is refused; None if it is served."""
        try:
            assert self.client("dynamodb", key).get_item(TableName=TABLE, Key=ITEM)["Item"] == ITEM
        except ClientError as error:
            self.outputs.append(str(error.response))
            return error.response["Error"]["Code"]
        return None

    def create_table(self, key=STRANGER, **more):
        client = self.client("dynamodb", key)
        client.create_table(
            TableName=TABLE,
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
            **more,
        )
        client.get_waiter("table_exists").wait(TableName=TABLE, WaiterConfig={"Delay": 1})
        client.put_item(TableName=TABLE, Item=ITEM)

    def new_key(self, by):
        made = self.client("iam", by).create_access_key(UserName="app")["AccessKey"]
        return KeyPair(made["AccessKeyId"], made["SecretAccessKey"])

    def create_app(self):
        """While the cluster is open: a user, whose key and session carry the load."""
        iam = self.client("iam", STRANGER)
        iam.create_user(UserName="app")
        document = policy("dynamodb:*Item", "quorate:ClusterStatus")
        iam.put_user_policy(UserName="app", PolicyName="app", PolicyDocument=document)
        self.app = self.new_key(STRANGER)
        self.load["key"] = self.client("dynamodb", self.app)
        self.renew_session()

    def renew_session(self):
        made = self.client("sts", self.app).get_session_token()["Credentials"]
        self.session = KeyPair(made["AccessKeyId"], made["SecretAccessKey"], made["SessionToken"])
        self.load["session"] = self.client("dynamodb", self.session)

    @contextmanager
    def under_load(self):
        """Write and read with each client of `load`. No request may fail."""
        stop = threading.Event()

        def work(name):
            key = {"pk": {"S": name}}
            while not stop.wait(PAUSE_S):
                client, item = self.load[name], key | {"n": {"N": str(self.served[name])}}
                try:
                    client.put_item(TableName=TABLE, Item=item)
                    assert (
                        client.get_item(TableName=TABLE, Key=key, ConsistentRead=True)["Item"]
                        == item
                    )
                except Exception as error:  # noqa: BLE001 - whatever it is, it is a failed request
                    self.failures.append((name, repr(error)))
                self.served[name] += 2

        threads = [threading.Thread(target=work, args=(name,)) for name in self.load]
        for thread in threads:
            thread.start()
        try:
            yield
            self.let_load_run()
        finally:
            stop.set()
            for thread in threads:
                thread.join()
        assert not self.failures, self.failures

    def let_load_run(self):
        before = self.served.copy()
        wait_until(lambda: all(self.served[n] >= before[n] + 10 for n in self.load), 60, "load")

    def check_open(self):
        self.wait_for_mode("open")
        assert "authentication open: anybody" in self.run("status")
        assert "authentication mode mode=open" in self.cluster.log_path.read_text()
        assert self.refusal(STRANGER) is None

    def switch_on(self, set_mode):
        set_mode("report")
        self.wait_for_mode("report")
        self.let_load_run()
        counted = re.compile(r'^quorate_router_auth_refusals_total\{.*mode="report"', re.M)
        assert not any(map(counted.search, self.metrics()))
        assert self.refusal(STRANGER) is None
        assert any(map(counted.search, self.metrics()))
        set_mode("enforce")
        self.wait_for_mode("enforce")
        self.let_load_run()
        assert self.refusal(STRANGER) == "UnrecognizedClientException"
        assert (
            self.refusal(KeyPair(self.app.key_id, STRANGER.secret)) == "InvalidSignatureException"
        )
        assert self.refusal(KeyPair(self.app.key_id, self.app.secret, self.session.token))
        with pytest.raises(ClientError, match="AccessDenied") as denied:
            self.client("dynamodb", self.session).delete_table(TableName=TABLE)
        self.outputs.append(str(denied.value.response))

    def rotate_access_key(self):
        old, self.app = self.app, self.new_key(self.root)
        self.load["key"] = self.client("dynamodb", self.app)
        self.renew_session()
        self.let_load_run()
        self.client("iam", self.root).delete_access_key(UserName="app", AccessKeyId=old.key_id)
        wait_until(lambda: self.refusal(old), 30, "the old key is refused")

    def rotate_master_key(self):
        file = self.cluster.data_dir / "master.key"
        self.run("auth", "new-master-key", str(file))
        old, new = file.read_text().split()
        self.secrets |= {old, new}
        released = f"master key {MasterKey.from_text(old).key_id} can be removed"
        assert released in self.run("auth", "rotate-master-key")
        file.write_text(new)

    def stop_and_search(self):
        """Stop the cluster, and look for secrets, tokens and signatures in all that it has said and stored."""
        self.run("status", "--json")
        self.outputs += [http_get(each["metrics"], 20)[1] for each in self.cluster.processes()]
        places = [("answers", "\n".join(self.outputs).encode()), *self._files()]
        self.cluster.stop()
        places += self._files()
        plain = {secret.encode() for secret in self.secrets}
        needles = (
            plain
            | {base64.b64encode(each)[:-4] for each in plain}
            | {each.hex().encode() for each in plain}
        )
        for name, content in places:
            assert not any(needle in content for needle in needles), name
            assert self.signatures.isdisjoint(re.findall(rb"(?=([0-9a-f]{64}))", content)), name
            assert b"Signature=" not in content, name
            assert b"Traceback" not in content, name
        # The search can see into the data files, and the rows of keys are there.
        stored = b"".join(content for name, content in places if name.startswith("storage-"))
        assert ITEM["pk"]["S"].encode() in stored
        assert self.app.key_id.encode() in stored
        return dict(places)

    def check_audit_file(self):
        """The audit trail's file, which `stop_and_search` searches, has the events that carry secrets."""
        trail = (self.cluster.data_dir / "audit.jsonl").read_bytes()
        for event in (
            b"CreateAccessKey",
            b"GetSessionToken",
            b"PutItem",
            b"RotateMasterKey",
            b"InvalidSignature",
        ):
            assert event in trail

    def _files(self):
        for path in self.cluster.data_dir.rglob("*"):
            if path.name in ("master.key", "root.key"):
                assert path.stat().st_mode & 0o777 == 0o600
            elif path.is_file():
                yield str(path.relative_to(self.cluster.data_dir)), path.read_bytes()
