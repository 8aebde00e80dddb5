"""An S3 service for backups: SeaweedFS in a namespace of its own, which outlives that of the cluster.

Its pod has Quorate's image and gets the program `weed` from this machine, so no registry is needed.
"""

import json
import re
import secrets
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

import yaml

from tests.kubernetes.kubectl import COMMAND_S, Failed, Kubectl
from tests.support.waiting import wait_until

STORE_NAMESPACE = "quorate-test-store"
BUCKET = "backups"
PORT = 8333
_SERVE = (
    "until [ -e /data/start ]; do sleep 1; done; cd /data; "
    "exec ./weed server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false "
    f"-master.volumeSizeLimitMB=256 -volume.max=100 "
    f"-s3 -s3.config=s3.json -s3.ip.bind=0.0.0.0 -s3.port={PORT}"
)
_PROBE = """
import sys, boto3
from botocore.config import Config
endpoint, bucket, *key = sys.argv[1:]
config = Config(retries={"total_max_attempts": 1}, request_checksum_calculation="when_required")
s3 = boto3.Session(*key).client("s3", endpoint_url=endpoint, config=config)
if not s3.list_buckets()["Buckets"]:
    s3.create_bucket(Bucket=bucket)
s3.put_object(Bucket=bucket, Key="probe", Body=b"probe")
"""


@dataclass(frozen=True)
class Store:
    """How pods reach the service. It has the bucket `BUCKET`."""

    endpoint: str
    key_id: str
    secret: str

    def create_secret(self, kubectl: Kubectl, name: str) -> None:
        """Put the key into a Secret of `kubectl`'s namespace, as the chart reads it."""
        key = f"QUORATE_S3_ACCESS_KEY_ID={self.key_id}\nQUORATE_S3_SECRET_ACCESS_KEY={self.secret}"
        kubectl.here("create", "secret", "generic", name, "--from-env-file=/dev/stdin", stdin=key)


def _find_weed() -> Path:
    """Return the program itself. `.ci/install-tools` puts a script that starts it on the PATH."""
    found = shutil.which("weed")
    if found is None:
        raise SystemExit("`weed` is not on the PATH: .ci/install-tools installs it")
    with Path(found).open("rb") as file:
        started = re.match(rb'#!/bin/sh\nexec "(.*?)"', file.read(4096))
    return Path(started[1].decode() if started else found)


def _objects(image: str) -> str:
    metadata = {"name": "s3", "namespace": STORE_NAMESPACE, "labels": {"app": "s3"}}
    container = {
        "name": "s3",
        "image": image,
        "command": ["sh", "-c", _SERVE],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    pod = {
        "terminationGracePeriodSeconds": 1,
        "containers": [container],
        "volumes": [{"name": "data", "emptyDir": {}}],
    }
    service = {"selector": metadata["labels"], "ports": [{"port": PORT}]}
    return yaml.safe_dump_all(
        {"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec}
        for kind, spec in (("Pod", pod), ("Service", service))
    )


def start_store(kubectl: Kubectl, image: str) -> Store:
    """Return when the service takes writes. It ends with `STORE_NAMESPACE`."""
    endpoint = f"http://s3.{STORE_NAMESPACE}.svc.cluster.local:{PORT}"
    store = Store(endpoint, f"AKIA{secrets.token_hex(8).upper()}", secrets.token_hex(20))
    there = ("--namespace", STORE_NAMESPACE)
    inside = (*there, "exec", "-i", "s3", "--")
    kubectl.create_namespace(STORE_NAMESPACE)
    kubectl.run("apply", "-f", "-", stdin=_objects(image))
    kubectl.run(*there, "wait", "--for=condition=Ready", "pod/s3", "--timeout=300s")
    with _find_weed().open("rb") as weed:
        words = [*kubectl.words, *inside, "sh", "-c", "cat >/data/weed && chmod +x /data/weed"]
        subprocess.run(words, stdin=weed, check=True, timeout=COMMAND_S)
    key = {"accessKey": store.key_id, "secretKey": store.secret}
    identity = {"name": "tests", "credentials": [key], "actions": ["Admin", "Read", "Write"]}
    configure = ("sh", "-c", "cat >/data/s3.json && touch /data/start")
    kubectl.run(*inside, *configure, stdin=json.dumps({"identities": [identity]}))

    def takes_writes() -> bool:
        arguments = (f"http://127.0.0.1:{PORT}", BUCKET, store.key_id, store.secret)
        try:
            kubectl.run(*inside, "python", "-", *arguments, stdin=_PROBE)
        except Failed:
            return False
        return True

    wait_until(takes_writes, 300, "SeaweedFS takes writes", 3.0)
    return store
