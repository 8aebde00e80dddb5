"""What the trials of the manifests and of the chart share: machines, namespaces, clients and the report."""

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass

from tests.containers.inside import Inside, Report
from tests.kubernetes.kubectl import NAMESPACE, Kubectl
from tests.kubernetes.manifests import ZONES, client_pod

CLIENT_NAMESPACE = "quorate-test-clients"
ENDPOINT = f"https://router.{NAMESPACE}.svc.cluster.local:8000"
TABLE = "load"


@dataclass(frozen=True)
class Machines:
    """Where pods can run. `zones` has Kubernetes's name for each of `ZONES`; `has_room` is about the first."""

    zones: dict[str, str]
    has_room: bool
    for_clients: str


def find_machines(kubectl: Kubectl) -> Machines:
    """Choose three zones, or exit if there are fewer."""
    machines: dict[str, list[str]] = defaultdict(list)
    for node in kubectl.items("nodes"):
        labels = node["metadata"]["labels"]
        if not node["spec"].get("unschedulable") and not node["spec"].get("taints"):
            machines[labels.get("topology.kubernetes.io/zone", "")].append(
                labels["kubernetes.io/hostname"]
            )
    machines.pop("", None)
    if len(machines) < len(ZONES):
        raise SystemExit(f"machines in three zones are needed, not in {sorted(machines)}")
    # The largest first: it can get a second storage node.
    found = sorted(machines.items(), key=lambda each: -len(each[1]))[: len(ZONES)]
    zones = {az: zone for az, (zone, _) in zip(ZONES, found, strict=True)}
    return Machines(zones, has_room=len(found[0][1]) > 1, for_clients=found[-1][1][-1])


def make_namespace(kubectl: Kubectl) -> None:
    """Create the cluster's namespace, with the strictest pod security standard."""
    restricted = "pod-security.kubernetes.io/enforce=restricted"
    kubectl.run("create", "namespace", kubectl.namespace)
    kubectl.run("label", "namespace", kubectl.namespace, restricted)


def do_without_backups(kubectl: Kubectl) -> None:
    """Tell the processes of the manifests that they have no store."""
    kubectl.here(
        "create", "secret", "generic", "quorate-s3", "--from-literal=QUORATE_BACKUP_STORE=none"
    )


def make_clients(
    kubectl: Kubectl,
    image: str,
    machine: str,
    namespace: str = CLIENT_NAMESPACE,
    labels: Mapping[str, str] | None = None,
) -> Inside:
    """Start a pod for clients in a new namespace. Without `labels`, that namespace may reach the routers."""
    kubectl.create_namespace(namespace)
    for name, value in (labels or {"quorate-client": "true"}).items():
        kubectl.run("label", "namespace", namespace, f"{name}={value}")
    kubectl.run("apply", "-f", "-", stdin=client_pod(namespace, image, machine))
    there = ("--namespace", namespace)
    kubectl.run(*there, "wait", "--for=condition=Ready", "pod/client", "--timeout=300s")
    return Inside([*kubectl.words, *there, "exec", "-i", "client", "--"])


def verdict(report: Report) -> int:
    """Print what clients met, and return the exit status."""
    print(f"\n{report.render()}")
    total = report.total()
    good = not total["failed"] and not total["lost"]
    print("verdict: " + ("the deployment held" if good else "NOT ALL REQUESTS WERE ANSWERED"))
    return 0 if good else 1
