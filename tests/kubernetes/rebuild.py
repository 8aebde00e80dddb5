"""The eviction of a storage node waits while another one is rebuilt, from the first moment of the empty disk."""

import json
import time
from functools import partial
from pathlib import Path

import yaml

from tests.containers.inside import step
from tests.kubernetes.kubectl import COMMAND_S, NAMESPACE, STORAGE, Failed, Kubectl
from tests.kubernetes.manifests import write_own
from tests.kubernetes.steps import (
    ENDPOINT,
    do_without_backups,
    find_machines,
    make_clients,
    make_namespace,
)
from tests.support.waiting import wait_until

EMPTIED, NEXT = "storage-az3-0", "storage-az2-0"
SNAPSHOT_RATE = 64 << 10
"""With it the copy takes longer than the minute after which a failing liveness probe kills."""
PROBED_S = 15.0
"""Time for three readiness probes."""
FETCH_METRICS = f"""
import urllib.request
print(urllib.request.urlopen("http://{EMPTIED}.storage.{NAMESPACE}.svc.cluster.local:9090/metrics").read().decode())
"""


class RebuildTrial:
    """The manifests with a slow copy. Nothing but Kubernetes's disruption budget holds the eviction back."""

    def __init__(self, kubectl: Kubectl, image: str, directory: Path) -> None:
        self._kubectl = kubectl
        self._image = image
        self._directory = directory
        self._machines = find_machines(kubectl)

    def run(self) -> None:
        """Take all steps. Raises `AssertionError` at the first that fails."""
        kubectl = self._kubectl
        step("a new cluster is ready", self._install)
        inside = make_clients(kubectl, self._image, self._machines.for_clients)
        inside.sign_in(kubectl.here("exec", "deployment/secrets", "--", "quorate-secrets", "env"))
        smoke = partial(inside.run, "smoke.py", ENDPOINT)
        smoke("large", "kept")
        before = smoke("digest", "kept")
        wait_until(self._may_evict, COMMAND_S, "a whole cluster allows an eviction", 1.0)
        step("an empty node holds the eviction before any copy begins", self._empty_disk)
        step("and until it is rebuilt", self._await_rebuild)
        machine = kubectl.node_of(NEXT)
        try:
            kubectl.run("drain", machine, f"--pod-selector={STORAGE}", "--timeout=300s")
            assert not kubectl.here(
                "get", "pod", NEXT, "--ignore-not-found", "-o", "jsonpath={.spec.nodeName}"
            )
            step("then writes need no third node", lambda: smoke("fill", "later"))
            assert smoke("digest", "kept") == before
        finally:
            kubectl.run("uncordon", machine)

    def _install(self) -> None:
        kubectl = self._kubectl
        make_namespace(kubectl)
        do_without_backups(kubectl)
        own = write_own(self._directory, self._machines.zones, self._image, 0, {})
        file = own / "kustomization.yaml"
        content = yaml.safe_load(file.read_text())
        slow = {"op": "add", "path": "/data/QUORATE_SNAPSHOT_RATE", "value": str(SNAPSHOT_RATE)}
        target = {"kind": "ConfigMap", "name": "quorate-storage"}
        content["patches"].append({"target": target, "patch": json.dumps([slow])})
        content["replicas"] = [{"name": name, "count": 1} for name in ("admin", "router")]
        file.write_text(yaml.safe_dump(content))
        kubectl.run("apply", "-k", str(own))
        kubectl.wait_whole()
        kubectl.here("wait", "--for=condition=Ready", "pod", "-l", STORAGE, "--timeout=300s")

    def _may_evict(self) -> bool:
        """Whether Kubernetes would evict the next storage node now."""
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": NEXT}}
        path = f"/api/v1/namespaces/{NAMESPACE}/pods/{NEXT}/eviction?dryRun=All"
        try:
            self._kubectl.run("create", "--raw", path, "-f", "-", stdin=json.dumps(eviction))
        except Failed as error:
            if "disruption budget" not in str(error):
                raise
            return False
        return True

    def _log(self) -> str:
        try:
            return self._kubectl.here("logs", EMPTIED)
        except Failed:  # the pod has not started
            return ""

    def _empty_disk(self) -> None:
        """Replace a disk while no admin runs, so that the node stays without a single replica."""
        here = self._kubectl.here
        here("scale", "deployment/admin", "--replicas=0")
        admins = ("get", "pods", "-l", "app.kubernetes.io/component=admin", "-o", "name")
        wait_until(lambda: not here(*admins), COMMAND_S, "the admin has ended", 1.0)
        here("delete", "pvc", f"data-{EMPTIED}", "--wait=false")
        here("delete", "pod", EMPTIED)
        wait_until(lambda: "registered in the catalog" in self._log(), COMMAND_S, "it joins", 1.0)
        end = time.monotonic() + PROBED_S
        while time.monotonic() < end:
            assert not self._may_evict()
            time.sleep(1.0)
        assert "replica opened" not in self._log()
        # The name of a pod that is not ready still leads to it.
        assert "quorate_storagenode_" in here("exec", EMPTIED, "--", "python", "-c", FETCH_METRICS)

    def _await_rebuild(self) -> str:
        kubectl = self._kubectl
        kubectl.here("scale", "deployment/admin", "--replicas=1")
        kubectl.here("rollout", "status", "deployment/admin")
        shown = []

        def is_allowed() -> bool:
            may_evict, status = self._may_evict(), kubectl.status()
            (lost,) = (node for node in status["nodes"] if not node["is_current"])
            assert not (may_evict and lost["assigned_replicas"]), "a second copy could be taken"
            shown.extend(work for work in status["work"] if work["kind"] == "rebuild")
            return may_evict

        wait_until(is_allowed, COMMAND_S, "the rebuilt node gets ready", 5.0)
        assert {work["node_name"] for work in shown} == {EMPTIED}
        restarts = "jsonpath={.status.containerStatuses[*].restartCount}"
        assert kubectl.here("get", "pod", EMPTIED, "-o", restarts) == "0"
        return f"refused {len(shown)} times; seconds left: {[w['seconds_left'] for w in shown]}"
