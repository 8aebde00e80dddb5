"""The values of docs/run/kubernetes.md on a real Kubernetes, used from pods."""

import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import yaml

from tests.cluster.harness import ROOT
from tests.containers.inside import ADMINS_SECRETS, Inside, step
from tests.containers.manual import blocks_of
from tests.kubernetes.chart import CHART, RELEASE, STEP_S, WAIT
from tests.kubernetes.kubectl import NAMESPACE, Kubectl
from tests.kubernetes.manifests import write_own
from tests.kubernetes.steps import (
    ENDPOINT,
    do_without_backups,
    find_machines,
    make_clients,
    make_namespace,
)
from tests.kubernetes.store import BUCKET, start_store
from tests.support.tools import INSTALLED
from tests.support.waiting import wait_until

PAGE = "kubernetes.md"
SHOP_NAMESPACE = "quorate-test-shop"
"""Its pods may reach only the page's VPC endpoint."""
OTHER_REGION_NAMESPACE = "quorate-test-eu"
PROGRAM = Path(__file__).with_name("feature_clients.py")
DAX_CLIENT = [INSTALLED / "dax-python" / name for name in ("amazondax", "antlr4")]
FUNCTION_PORT = 8080
CERTIFICATE_S = 300.0
"""Kubernetes may take minutes to bring a changed Secret to running pods."""


def _domain(namespace: str) -> str:
    return f"{namespace}.svc.cluster.local"


def _values_of_page(*names: str, own: dict[str, str]) -> dict[str, Any]:
    blocks = blocks_of(PAGE, "values", own)
    return dict(yaml.safe_load("".join(blocks[name] for name in names)))


class FeatureTrial:
    """`try_features` and `try_regions` each need an empty Kubernetes."""

    def __init__(self, kubectl: Kubectl, image: str, directory: Path) -> None:
        self._kubectl, self._image, self._directory = kubectl, image, directory
        self._machines = find_machines(kubectl)
        repository, _, tag = image.rpartition(":")
        self._values: dict[str, Any] = {
            "image": {"repository": repository, "tag": tag},
            "zones": {az: {"name": name} for az, name in self._machines.zones.items()},
            "router": {"replicas": 2},
            "s3": {"backupStore": "none"},
        }

    def _helm(self, kubectl: Kubectl, verb: str, values: dict[str, Any]) -> None:
        words = (verb, RELEASE, CHART, "--values=-", *WAIT)
        kubectl.helm(*words, values=self._values | values, timeout_s=STEP_S + 60)

    def _clients(self, **where: Any) -> Inside:
        inside = make_clients(self._kubectl, self._image, self._machines.for_clients, **where)
        inside.copy(PROGRAM, *DAX_CLIENT)
        return inside

    def _as_root_of(self, kubectl: Kubectl, inside: Inside) -> Callable[..., str]:
        inside.sign_in(kubectl.here("exec", "deployment/secrets", "--", "quorate-secrets", "env"))
        return partial(inside.run, PROGRAM.name)

    def _store_values(self) -> dict[str, Any]:
        store = start_store(self._kubectl, self._image)
        store.create_secret(self._kubectl, "s3-key")
        where = {"backupStore": f"s3://{BUCKET}/features", "endpoint": store.endpoint}
        return {"s3": where | {"credentialsSecret": "s3-key"}}

    def try_features(self) -> None:
        """Install without them, switch DAX, a VPC endpoint and functions on by an upgrade, and use each."""
        kubectl = self._kubectl
        make_namespace(kubectl)
        values = self._store_values()
        step("helm install", lambda: self._helm(kubectl, "install", values))
        kubectl.here("exec", "deployment/secrets", "--", "quorate-secrets", "save")
        own = {"*.shop.svc.": f"*.{SHOP_NAMESPACE}.svc."}
        values |= _values_of_page("dax", "vpcEndpoints", "functions", own=own)
        step("helm upgrade with the page's values", lambda: self._helm(kubectl, "upgrade", values))

        client_pod = self._clients()
        client = self._as_root_of(kubectl, client_pod)
        shop_pod = self._clients(namespace=SHOP_NAMESPACE, labels={"team": "shop"})
        shop = self._as_root_of(kubectl, shop_pod)
        client("tables", ENDPOINT)
        step("DAX caches", lambda: client("dax", ENDPOINT))
        router, private = (f"{name}.{_domain(NAMESPACE)}" for name in ("router", "vpce-shop"))
        self._wait_for_certificate(shop_pod, f"https://{private}:8100")
        step("the VPC endpoint serves", lambda: shop("vpc-endpoint", f"https://{private}:8100"))
        step("other namespaces do not reach it", lambda: client("closed", private, "8100"))
        step("its namespace reaches no other port", lambda: shop("closed", router, "8000", "8111"))
        ca_file = re.findall(r"AWS_CA_BUNDLE=(\S+)`", (ROOT / "docs/run" / PAGE).read_text())[0]
        step("a zip file copies a stream", lambda: client("zip-function", ENDPOINT, ca_file))
        kubectl.here("exec", "deployment/admin", "--", "ls", *ADMINS_SECRETS)
        step(
            "a zip file cannot read the master key",
            lambda: client_pod.try_secrets(ENDPOINT),
        )
        url = self._serve_function(shop_pod)
        step("a function behind a URL answers", lambda: client("url-function", ENDPOINT, url))
        kubectl.quorate("backup", "features")
        step("a backup is verified", lambda: kubectl.quorate("backups", "verify", "features")[:0])

    def _wait_for_certificate(self, inside: Inside, endpoint: str) -> None:
        """Return when the routers' certificate has the endpoint's name. Each call reaches either router."""

        def has_name() -> bool:
            try:
                return all(inside.run("callers.py", "serial", endpoint) for _ in range(8))
            except AssertionError:
                return False

        wait_until(has_name, CERTIFICATE_S, f"a certificate for {endpoint}", 5.0)

    def _serve_function(self, inside: Inside) -> str:
        """Start a function in the shop's pod, behind a Service. Returns its URL."""
        there = partial(self._kubectl.run, "--namespace", SHOP_NAMESPACE)
        inside.start(PROGRAM.name, "serve", str(FUNCTION_PORT))
        there("label", "pod", "client", "app=echo")
        there("expose", "pod", "client", "--name=echo", f"--port={FUNCTION_PORT}")
        host = f"echo.{_domain(SHOP_NAMESPACE)}"
        connect = f"import socket; socket.create_connection(('{host}', {FUNCTION_PORT}), 3)"
        words = [*self._kubectl.words, "--namespace", SHOP_NAMESPACE, "exec", "client", "--"]

        def answers() -> bool:
            done = subprocess.run(
                [*words, "python", "-c", connect], capture_output=True, check=False
            )
            return done.returncode == 0

        wait_until(answers, 120, "the function's Service answers", 1.0)
        return f"http://{host}:{FUNCTION_PORT}/"

    def try_regions(self) -> None:
        """Replicate between us-east-1 from deploy/kubernetes-regions and eu-west-1 from the chart."""
        us, eu = self._kubectl, Kubectl(self._kubectl.context, OTHER_REGION_NAMESPACE)
        hosts = {}
        certificates = self._directory / "regions"
        for region, kubectl in (("us-east-1", us), ("eu-west-1", eu)):
            host = hosts[f"{region}.example.com"] = f"region.{_domain(kubectl.namespace)}"
            create = ("certs", "create", certificates, "--region", region, "--host", host)
            quorate = Path(sys.executable).with_name("quorate")
            subprocess.run([quorate, *create], check=True, stdout=subprocess.DEVNULL)
            make_namespace(kubectl)
            folder = f"--from-file={certificates / region}"
            kubectl.here("create", "secret", "generic", "region-tls", folder)
        step("us-east-1 from the manifests", lambda: self._apply_first_region(hosts))
        values = _values_of_page("globalTables", own=hosts) | {"region": "eu-west-1"}
        # helm would wait for a load balancer, and the first region has taken much of a small Kubernetes.
        values["globalTables"]["service"] = {"type": "ClusterIP"}
        small = {"resources": {"requests": {"cpu": "100m"}}}
        values |= {"storage": small, "router": small | {"replicas": 1}}
        step("eu-west-1 from the chart", lambda: self._helm(eu, "install", values))

        inside, far = self._clients(), f"https://router.{_domain(eu.namespace)}:8000"
        client = self._as_root_of(us, inside)
        client("tables", ENDPOINT)
        client("put", ENDPOINT, "from-us")
        step("a replica is added", lambda: client("add-replica", ENDPOINT, "eu-west-1"))
        client = self._as_root_of(eu, inside)
        step("eu-west-1 has the item of us-east-1", lambda: client("expect", far, "from-us"))
        client("put", far, "from-eu")
        client = self._as_root_of(us, inside)
        step("and the other way round", lambda: client("expect", ENDPOINT, "from-eu"))
        step(
            "the replicas are the same", lambda: us.quorate("regions", "compare", "orders").strip()
        )
        for kubectl in (us, eu):
            assert "encrypted under the master key" in kubectl.quorate("status")

    def _apply_first_region(self, hosts: dict[str, str]) -> None:
        own = write_own(self._directory, self._machines.zones, self._image, 0, {})
        regions = shutil.copytree(ROOT / "deploy/kubernetes-regions", self._directory / "linked")
        overlay = regions / "us-east-1" / "kustomization.yaml"
        text = overlay.read_text().replace("../../kubernetes", f"../../{own.name}")
        for example, host in hosts.items():
            text = text.replace(example, host)
        overlay.write_text(text)
        do_without_backups(self._kubectl)
        self._kubectl.run("apply", "-k", str(overlay.parent))
        self._kubectl.wait_whole()
