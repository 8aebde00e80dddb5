"""Follows docs/run/strong-tables.md with the chart: three regions and their shares, in six namespaces."""

import shlex
from pathlib import Path
from typing import Any

import yaml

from tests.containers import strong_client
from tests.containers.inside import Inside, step
from tests.containers.manual import Shell, blocks_of
from tests.kubernetes.chart import CHART, RELEASE, STEP_S
from tests.kubernetes.kubectl import STORAGE, Failed, Kubectl
from tests.kubernetes.steps import find_machines, make_clients, make_namespace
from tests.kubernetes.store import BUCKET, start_store
from tests.support.strong_tables import HERE, REGIONS, THERE, THIRD
from tests.support.waiting import wait_until

PAGE = "strong-tables.md"
OWN = {region: f"quorate-test-{region}" for region in REGIONS}
SHARES = {region: f"quorate-test-stretch-{region}" for region in REGIONS}
STRETCH_NAMESPACES = (*OWN.values(), *SHARES.values())
PROGRAM = Path(strong_client.__file__)
SMALL = {"resources": {"requests": {"cpu": "50m", "memory": "128Mi"}}}
"""Six releases must fit into a small Kubernetes."""


def _wait_whole(kubectl: Kubectl) -> None:
    """Return when a release's pods are ready, and its cluster has all replicas."""

    def is_whole() -> bool:
        try:
            kubectl.here("wait", "--for=condition=Ready", "pods", "--all", "--timeout=60s")
            kubectl.quorate("wait", "--timeout", "60")
        except Failed:
            return False
        return True

    wait_until(is_whole, STEP_S, f"{kubectl.namespace} is whole", 3.0)


class StretchTrial:
    """The page's values and steps. It needs an empty Kubernetes."""

    def __init__(self, kubectl: Kubectl, image: str, directory: Path) -> None:
        self._kubectl, self._image, self._directory = kubectl, image, directory
        self._machines = find_machines(kubectl)
        self._own = {region: Kubectl(kubectl.context, name) for region, name in OWN.items()}
        self._shares = {region: Kubectl(kubectl.context, name) for region, name in SHARES.items()}

    def _create_secrets(self) -> None:
        with Shell(self._directory, "") as shell:
            shell.run(blocks_of(PAGE, "step")["secrets"])
            for region in REGIONS:
                make_namespace(self._own[region])
                make_namespace(self._shares[region])
                kubectl = shlex.join(self._kubectl.words)
                own = {
                    "kubectl -n stretch": f"{kubectl} -n {SHARES[region]}",
                    "kubectl -n quorate": f"{kubectl} -n {OWN[region]}",
                }
                shell.run(f"({blocks_of(PAGE, 'step', own)['kubernetes-secrets']})")

    def _values(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return the values of a region's own release and those of a share, both without the region."""
        domains = {f"stretch.{r}.example.com": f"{SHARES[r]}.svc.cluster.local" for r in REGIONS}
        blocks = blocks_of(PAGE, "values", domains)
        repository, _, tag = self._image.rpartition(":")
        own = yaml.safe_load(blocks["all"]) | {
            "image": {"repository": repository, "tag": tag},
            "zones": {az: {"name": name} for az, name in self._machines.zones.items()},
            "s3": {"backupStore": "none"},
            "storage": SMALL,
            "router": SMALL | {"replicas": 1},
            "admin": SMALL | {"replicas": 1},
        }
        share = own | yaml.safe_load(blocks["share"])
        share["stretch"] |= own["stretch"] | {"service": {"type": "ClusterIP"}}
        return own, share

    def _install_shares(self, values: dict[str, Any]) -> None:
        store = start_store(self._kubectl, self._image)
        s3 = {"backupStore": f"s3://{BUCKET}/stretch", "endpoint": store.endpoint}
        for region, kubectl in self._shares.items():
            store.create_secret(kubectl, "quorate-s3")
            own = values | {"region": region, "s3": s3}
            kubectl.helm("install", RELEASE, CHART, "--values=-", values=own)
        for kubectl in self._shares.values():
            _wait_whole(kubectl)

    def _install_regions(self, values: dict[str, Any]) -> None:
        for region, kubectl in self._own.items():
            kubectl.helm(
                "install", RELEASE, CHART, "--values=-", values=values | {"region": region}
            )
            _wait_whole(kubectl)

    def _use(self, inside: Inside, action: str, region: str, *more: str) -> str:
        secrets = ("exec", "deployment/secrets", "--", "quorate-secrets", "env")
        inside.sign_in(self._own[region].here(*secrets))
        endpoint = f"https://router.{OWN[region]}.svc.cluster.local:8000"
        return inside.run(PROGRAM.name, action, endpoint, region, *more)

    def _scale_storage(self, region: str, pods: int) -> None:
        share = self._shares[region]
        share.here("scale", f"statefulset/storage-{region}", f"--replicas={pods}")
        if pods:
            _wait_whole(share)
        else:
            share.here("delete", "pods", "-l", STORAGE, "--grace-period=1")

    def _upgrade_shares(self) -> None:
        """Give the storage nodes another setting, one share at a time."""
        changed = "--set=storage.settings.QUORATE_COMPRESSION=snappy"
        for kubectl in self._shares.values():
            pods = ("pods", "--namespace", kubectl.namespace, "-l", STORAGE)
            (before,) = kubectl.items(*pods)
            kubectl.helm("upgrade", RELEASE, CHART, "--reuse-values", changed, "--wait", values={})
            _wait_whole(kubectl)
            (after,) = kubectl.items(*pods)
            assert after["metadata"]["uid"] != before["metadata"]["uid"]

    def _back_up(self) -> None:
        self._shares[HERE].quorate("backup", "stretch")
        self._shares[THIRD].quorate("backups", "verify", "stretch")

    def run(self) -> None:
        """Run all steps."""
        own, share = self._values()
        step("the secrets are created", self._create_secrets)
        step("three shares form the stretch cluster", lambda: self._install_shares(share))
        step("three regions are up", lambda: self._install_regions(own))
        inside = make_clients(self._kubectl, self._image, self._machines.for_clients)
        inside.copy(PROGRAM)
        step("a table becomes strong", lambda: self._use(inside, "create", HERE, THERE, THIRD))
        step(f"{THIRD} has its items", lambda: self._use(inside, "add", THIRD, "1"))
        step(f"the storage node of {HERE} goes", lambda: self._scale_storage(HERE, 0))
        step(f"{THERE} goes on", lambda: self._use(inside, "add", THERE, "2"))
        step("the storage node returns", lambda: self._scale_storage(HERE, 1))
        step("the shares are upgraded", self._upgrade_shares)
        step(f"{HERE} has all items", lambda: self._use(inside, "add", HERE, "3"))
        step("a backup is verified", self._back_up)
