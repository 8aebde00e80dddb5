"""The chart on a real Kubernetes: driven by helm, then as a GitOps controller drives it, on the same data."""

import json
import time
from base64 import b64decode
from collections.abc import Callable
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any

from tests.cluster.harness import ROOT
from tests.containers.inside import Inside, Report, say, step
from tests.kubernetes.kubectl import NAMESPACE, Kubectl
from tests.kubernetes.steps import (
    ENDPOINT,
    TABLE,
    find_machines,
    make_clients,
    make_namespace,
    verdict,
)
from tests.support.waiting import wait_until

CHART_FOLDER = Path("deploy", "helm", "quorate")
CHART = str(ROOT / CHART_FOLDER)
RELEASE = "quorate"
STEP_S = 1200
WAIT = ("--wait", f"--timeout={STEP_S}s")
ROLES = ("storagenode", "router", "admin", "operator")
CERTIFICATE = ("ca.crt", "tls.crt", "tls.key")

Pod = dict[str, Any]


def _container(pod: Pod) -> dict[str, Any]:
    (status,) = pod["status"].get("containerStatuses", [{"state": {}, "restartCount": 0}])
    return status


def _started(pod: Pod) -> str:
    return _container(pod)["state"]["running"]["startedAt"]


class ChartTrial:
    """All steps."""

    def __init__(self, kubectl: Kubectl, image: str, next_image: str, clients: int) -> None:
        self._kubectl = kubectl
        self._image = image
        self._next_image = next_image
        self._clients = clients
        self._machines = find_machines(kubectl)
        self._report = Report()
        self._values: dict[str, Any] = {
            "zones": {az: {"name": name} for az, name in self._machines.zones.items()},
            "router": {"replicas": 2},
            "s3": {"backupStore": "none"},
        }
        self._use_image(image)

    def run(self, first_source: Path) -> int:
        """Install the chart of the checkout `first_source`, go on with today's, and return the exit status."""
        kubectl = self._kubectl
        make_namespace(kubectl)
        step("helm install", lambda: self._install(str(first_source / CHART_FOLDER)))
        inside = make_clients(kubectl, self._image, self._machines.for_clients)
        inside.sign_in(kubectl.here("exec", "deployment/secrets", "--", "quorate-secrets", "env"))
        inside.run("smoke.py", ENDPOINT, "fill", "kept")
        inside.run("smoke.py", ENDPOINT, "table", TABLE)
        under_load = partial(self._under_load, inside)
        keeping_data = partial(self._keeping_data, inside)

        kept = inside.run("smoke.py", ENDPOINT, "digest", "kept")
        under_load("helm upgrade to another image", self._upgrade)
        assert inside.run("smoke.py", ENDPOINT, "digest", "kept") == kept
        keeping_data("helm uninstall, helm install", self._install)
        keeping_data("helm uninstall, rendered with own secrets", self._apply_with_own_secrets)
        under_load("a wrong setting is applied", self._apply_wrong_setting)
        under_load("the right setting is applied", self._apply_right_setting)
        return verdict(self._report)

    def _under_load(self, inside: Inside, what: str, work: Callable[[], object]) -> None:
        with inside.load(ENDPOINT, TABLE, self._clients) as take:
            began = time.monotonic()
            said = work()
            took_s, figures = time.monotonic() - began, take()
        say(took_s, what, f"{said}; {figures['failed']} of {figures['requests']} requests failed")
        self._report.add(what, took_s, figures)

    def _keeping_data(self, inside: Inside, what: str, install: Callable[[], object]) -> None:
        """Uninstall and install. The clients' key and CA work afterwards only if the Secrets have stayed."""

        def digests() -> list[str]:
            return [inside.run("smoke.py", ENDPOINT, "digest", table) for table in ("kept", TABLE)]

        def work() -> str:
            before = digests()
            self._helm("uninstall", RELEASE, *WAIT)
            wait_until(lambda: not self._kubectl.here("get", "pods"), STEP_S, "no pod is left", 3.0)
            install()
            assert digests() == before
            return "; ".join(before)

        step(what, work)

    def _helm(self, *arguments: str) -> str:
        return self._kubectl.helm(*arguments, values=self._values, timeout_s=STEP_S + 60)

    def _use_image(self, image: str) -> None:
        repository, _, tag = image.rpartition(":")
        self._values["image"] = {"repository": repository, "tag": tag}

    def _pods(self, component: str) -> list[Pod]:
        """Return a component's pods by name, without those that are ending."""
        selector = f"app.kubernetes.io/component={component}"
        pods = self._kubectl.items("pods", "--namespace", NAMESPACE, "-l", selector)
        return [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]

    def _install(self, chart: str = CHART) -> None:
        self._helm("install", RELEASE, chart, "--values=-", *WAIT)

    def _upgrade(self) -> str:
        """Check what has happened by the time that helm returns."""
        self._use_image(self._next_image)
        self._helm("upgrade", RELEASE, CHART, "--values=-", *WAIT)
        kinds = [self._pods(component) for component in ("storagenode", "admin", "router")]
        images = {pod["spec"]["containers"][0]["image"] for pods in kinds for pod in pods}
        assert images == {self._next_image}
        for earlier, later in pairwise(kinds):
            assert max(map(_started, earlier)) < min(map(_started, later))
        return f"{self._storage_order()}, admins, routers"

    def _storage_order(self) -> str:
        pods = self._pods("storagenode")
        for earlier, later in pairwise(pods):
            assert _started(earlier) < later["metadata"]["creationTimestamp"]
        return ", ".join(pod["metadata"]["name"] for pod in pods)

    def _apply(self, *, wait: bool = True) -> None:
        """Do what a GitOps controller does."""
        text = self._helm("template", RELEASE, CHART, "--values=-")
        self._kubectl.here("apply", "-f", "-", stdin=text)
        if wait:
            self._kubectl.here("rollout", "status", "deployment/rollout", timeout_s=STEP_S)

    def _copy_secret(self, source: str, name: str, *entries: str) -> str:
        data = json.loads(self._kubectl.here("get", "secret", source, "-o", "json"))["data"]
        texts = {entry: b64decode(data[entry]).decode() for entry in entries}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}
        self._kubectl.here("create", "-f", "-", stdin=json.dumps(secret | {"stringData": texts}))
        return name

    def _apply_with_own_secrets(self) -> None:
        """Turn the generated secrets into own ones, and delete the generated ones."""
        copy = self._copy_secret
        self._values["secrets"] = {
            "masterKey": copy("quorate-admin", "own-master-key", "master.key"),
            "rootKey": copy("quorate-operator", "own-root-key", "root.key"),
            "endpointCertificate": copy("quorate-endpoint", "own-endpoint", "tls.crt", "tls.key"),
            "clusterCertificates": {
                role: copy(f"quorate-{role}", f"own-{role}", *CERTIFICATE) for role in ROLES
            },
        }
        generated = (f"quorate-{name}" for name in (*ROLES, "endpoint", "authority"))
        self._kubectl.here("delete", "secret", *generated)
        self._apply()

    def _apply_wrong_setting(self) -> str:
        """The first storage node cannot start, so the others must be left alone."""
        before = [pod["metadata"]["uid"] for pod in self._pods("storagenode")]
        self._values["storage"] = {"settings": {"QUORATE_COMPRESSION": "no-such-compression"}}
        self._apply(wait=False)

        def has_failed_twice() -> bool:
            return any(_container(pod)["restartCount"] >= 2 for pod in self._pods("storagenode"))

        wait_until(has_failed_twice, STEP_S, "a storage node fails to start", 5.0)
        assert [pod["metadata"]["uid"] for pod in self._pods("storagenode")][1:] == before[1:]
        return self._kubectl.here("logs", "deployment/rollout", "--tail=1").strip()

    def _apply_right_setting(self) -> str:
        self._values["storage"] = {"settings": {"QUORATE_COMPRESSION": "snappy"}}
        self._apply()
        for pod in self._pods("storagenode"):
            variables = pod["spec"]["containers"][0]["env"]
            assert {"name": "QUORATE_COMPRESSION", "value": "snappy"} in variables
        return self._storage_order()
