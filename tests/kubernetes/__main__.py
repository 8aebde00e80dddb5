"""Run the manifests on a real Kubernetes, or with --helm the chart. Each part begins with an empty Kubernetes.

The part `manual` follows the manual: it installs, backs up, deletes the namespace, installs again, restores, and
reads every item. With --helm, `features` uses DAX, a VPC endpoint and functions, `regions` replicates between
two regions, and `stretch` has a strong table in three. Under load, `faults` upgrades, loses a machine, drains one,
grows and shrinks, deletes the set and applies it again; with --helm it upgrades and uninstalls the chart instead.
`rebuild` empties a disk, and shows that the eviction of another storage node waits for the copy.
`.ci/install-tools` installs what the parts need beside kubectl: helm, SeaweedFS and DAX's client.

The Kubernetes must be one for tests, with machines in three zones: one of them is drained, and with --stop-node
switched off. Only what this made is touched: it refuses where a namespace `quorate` exists. In the end there is a
table of what clients met in each step. Exit status 0: no request failed in spite of the SDK's repeats, and nothing
was lost.
"""

import argparse
import itertools
import json
import os
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from tests.chaos.__main__ import end_once
from tests.chaos.containers import find_engine
from tests.cluster.harness import ROOT
from tests.containers.compose import build_image
from tests.containers.inside import Inside, Report, say, step
from tests.containers.switching import check_out, renew_certificates
from tests.containers.upgrading import Earlier
from tests.kubernetes.chart import ChartTrial
from tests.kubernetes.features import OTHER_REGION_NAMESPACE, SHOP_NAMESPACE, FeatureTrial
from tests.kubernetes.kubectl import NAMESPACE, STORAGE, Failed, Kubectl
from tests.kubernetes.manifests import (
    MANIFESTS,
    TOKEN_FOLDER,
    ZONES,
    add_issuer_keys,
    write_own,
)
from tests.kubernetes.rebuild import RebuildTrial
from tests.kubernetes.reinstall import Reinstallation
from tests.kubernetes.steps import (
    CLIENT_NAMESPACE,
    ENDPOINT,
    TABLE,
    do_without_backups,
    find_machines,
    make_clients,
    make_namespace,
    verdict,
)
from tests.kubernetes.store import STORE_NAMESPACE
from tests.kubernetes.stretch import STRETCH_NAMESPACES, StretchTrial
from tests.support.tools import INSTALLED
from tests.support.waiting import wait_until
from tests.upgrade.releases import PREVIOUS

PARTS = ("manual", "features", "regions", "stretch", "rebuild", "faults")
NAMESPACES = (
    NAMESPACE,
    CLIENT_NAMESPACE,
    STORE_NAMESPACE,
    SHOP_NAMESPACE,
    OTHER_REGION_NAMESPACE,
    *STRETCH_NAMESPACES,
)
UPGRADE = ROOT / "deploy" / "kubernetes" / "upgrade"
QUIET_S = 10.0
LOST_S = 60.0
MOVED_S = 300.0
ASKED = (
    ("status",),
    ("status",),
    ("status",),
    ("partitions", TABLE),
    ("top", "--once"),
    ("jobs",),
    ("regions",),
    ("scrub",),
    ("scrub", "--indexes"),
    ("wait",),
    ("auth",),
    ("split", TABLE, "--wait"),
)
"""Commands as they are typed in a pod. (`drain` and its kin come when there is a storage node to spare.)"""


class Deployment:
    """The manifests, applied with what is this cluster's own."""

    def __init__(
        self, kubectl: Kubectl, directory: Path, image: str, copies_issuer_keys: bool
    ) -> None:
        self._copies_issuer_keys = copies_issuer_keys
        self.kubectl = kubectl
        self.image = image
        self.manifests = MANIFESTS
        self._directory = directory
        machines = find_machines(kubectl)
        self.zones = machines.zones
        self.has_room = machines.has_room
        self.clients_machine = machines.for_clients
        self._round = 0

    def write(self, **nodes: int) -> Path:
        """The folder, with so many storage nodes in zones that have not one."""
        own = write_own(self._directory, self.zones, self.image, self._round, nodes, self.manifests)
        if self._copies_issuer_keys:
            get = partial(self.kubectl.run, "get", "--raw")
            issuer = json.loads(get("/.well-known/openid-configuration"))["issuer"]
            add_issuer_keys(own, issuer, get("/openid/v1/jwks"))
        return own

    def apply(self, **nodes: int) -> None:
        """As a person does."""
        self.kubectl.run("apply", "-k", str(self.write(**nodes)))

    def upgrade(self, image: str) -> str:
        """Another image, or the same once more, for all processes: with the documented command."""
        self.image = image
        self._round += 1
        return self.roll(str(self.write()))

    def secrets(self, *arguments: str) -> str:
        """Run `quorate-secrets`."""
        return self.kubectl.here("exec", "deployment/secrets", "--", "quorate-secrets", *arguments)

    def quorate(self, *arguments: str) -> str:
        """Run `quorate` in an admin's pod."""
        return self.kubectl.quorate(*arguments)

    def roll(self, *folder: str) -> str:
        """Run `deploy/kubernetes/upgrade`."""
        done = subprocess.run(
            [str(UPGRADE), *folder, "--context", self.kubectl.context],
            capture_output=True,
            text=True,
            check=False,
            timeout=1800,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.splitlines()[-1]


class Trial:
    """All steps."""

    def __init__(self, options: argparse.Namespace, deployment: Deployment) -> None:
        self.options = options
        self.deployment = deployment
        self.kubectl = deployment.kubectl
        self.report = Report()

    def install(self) -> None:
        """From nothing until it answers."""
        make_namespace(self.kubectl)
        do_without_backups(self.kubectl)
        self.deployment.apply()
        self.kubectl.wait_whole()

    def make_clients(self) -> Inside:
        """A pod for them."""
        return make_clients(self.kubectl, self.deployment.image, self.deployment.clients_machine)

    def ask_everywhere(self) -> str:
        """Every command, by turns in each kind of pod."""
        pods = itertools.cycle(("deployment/router", "deployment/admin", "storage-az1-0"))
        for words in ASKED:
            self.kubectl.quorate(*words, pod=next(pods))
        return ", ".join(words[0] for words in ASKED)

    def run(self) -> int:
        """Returns the exit status."""
        step("the manifests are applied, all is ready", self.install)
        inside = self.make_clients()
        inside.sign_in(self.deployment.secrets("env"))
        callers = partial(inside.run, "callers.py")
        smoke = partial(inside.run, "smoke.py", ENDPOINT)
        step("boto3 works", lambda: smoke("fresh", "smoke") and "")
        smoke("fill", "kept")
        step("nobody else gets in", lambda: callers("strangers", ENDPOINT))
        step(
            "a pod gets in with its service account",
            lambda: callers("service-account", ENDPOINT, f"{TOKEN_FOLDER}/token", "kept"),
        )
        smoke("fill", TABLE + "-more")
        inside.run("smoke.py", ENDPOINT, "table", TABLE)
        step("every command works in the pods", self.ask_everywhere)
        with inside.load(ENDPOINT, TABLE, self.options.clients) as take:

            def under_load(what: str, work: Callable[[], object]) -> None:
                take()
                began = time.monotonic()
                said = work()
                self.kubectl.wait_whole()
                took_s = time.monotonic() - began
                say(took_s, what, said)
                self.report.add(what, took_s, take())

            under_load("nothing happens", lambda: time.sleep(QUIET_S))
            under_load(
                "certificates are renewed",
                lambda: renew_certificates(self.deployment, inside, ENDPOINT),
            )
            self.harm(under_load)
        step("deleted and applied again, all data there", lambda: self.begin_again(smoke))
        return verdict(self.report)

    def harm(self, under_load: Callable[[str, Callable[[], object]], None]) -> None:
        """What happens to clusters in their lives."""
        options, kubectl = self.options, self.kubectl
        image, self.deployment.manifests = options.next_image or options.image, MANIFESTS
        under_load("upgrade of all processes", lambda: self.deployment.upgrade(image))
        if options.stop_node and options.start_node:
            lost = kubectl.node_of("storage-az1-0")
            under_load("a machine is lost, and returns", lambda: self.lose(lost))
        else:
            print("  skipped: a machine is lost (--stop-node, --start-node)")
        drained = kubectl.node_of("storage-az2-0")
        under_load("a machine is drained, and returns", lambda: self.drain(drained))
        under_load("a disk is replaced", self.replace_disk)
        if self.deployment.has_room:
            under_load("a zone gets a second storage node", self.grow)
            under_load("and gives it back", self.shrink)
        else:
            print("  skipped: a zone grows and shrinks (no zone has two machines)")

    def _command(self, text: str, node: str) -> None:
        words = [word.replace("{node}", node) for word in shlex.split(text)]
        subprocess.run(words, check=True, timeout=600, stdout=subprocess.DEVNULL)

    def lose(self, node: str) -> str:
        """Long enough for Kubernetes to notice."""
        self._command(self.options.stop_node, node)
        time.sleep(LOST_S)
        self._command(self.options.start_node, node)
        self.kubectl.run("wait", "--for=condition=Ready", f"node/{node}", "--timeout=300s")
        self.wait_storage()
        return node

    def wait_storage(self) -> None:
        """Every pod of a storage node is ready."""
        self.kubectl.here("wait", "--for=condition=Ready", "pod", "-l", STORAGE, "--timeout=600s")

    def drain(self, node: str) -> str:
        """As before maintenance."""
        kubectl = self.kubectl
        try:
            ours = "--pod-selector=app.kubernetes.io/name=quorate"
            flags = ("--ignore-daemonsets", "--delete-emptydir-data", "--timeout=300s")
            kubectl.run("drain", node, ours, *flags)
            time.sleep(QUIET_S)
        finally:
            kubectl.run("uncordon", node)
        self.wait_storage()
        return node

    def replace_disk(self) -> str:
        """Its content is gone; the others give it all back."""
        kubectl, pod = self.kubectl, "storage-az3-0"
        before = {n["node_id"] for n in kubectl.status()["nodes"]}
        kubectl.here("delete", "pvc", f"data-{pod}", "--wait=false")
        kubectl.here("delete", "pod", pod)

        def is_new() -> bool:
            nodes = [n for n in kubectl.status()["nodes"] if n["name"] == pod and n["is_current"]]
            return any(n["node_id"] not in before and n["replicas"] for n in nodes)

        wait_until(is_new, MOVED_S, "the new disk has replicas", 1.0)
        return pod

    def grow(self) -> str:
        """Returns when it has got its share."""
        self.deployment.apply(az1=2)

        def has_replicas() -> bool:
            try:
                nodes = self.kubectl.status()["nodes"]
            except Failed:
                return False
            return any(n["name"] == "storage-az1-1" and n["replicas"] for n in nodes)

        wait_until(has_replicas, MOVED_S, "the new storage node has replicas", 1.0)
        return "storage-az1-1"

    def shrink(self) -> str:
        """Drained first; its disk is of no use afterwards."""
        name = "storage-az1-1"
        self.kubectl.quorate("drain", name, pod="storage-az2-0")
        self.kubectl.quorate("undrain", name, pod="deployment/router")
        self.kubectl.quorate("decommission", name, "--wait")
        self.deployment.apply()
        self.kubectl.here("wait", "--for=delete", f"pod/{name}", "--timeout=120s")
        self.kubectl.here("delete", "pvc", f"data-{name}")
        return name

    def begin_again(self, smoke: Callable[..., str]) -> str:
        """Delete the set, apply it again. The clients' old key and CA work only if the Secrets have stayed."""
        kubectl = self.kubectl
        before = smoke("digest", "kept"), smoke("digest", TABLE)
        kubectl.run("delete", "-k", str(self.deployment.write()))
        kubectl.here("wait", "--for=delete", "pod", "--all", "--timeout=180s")
        claims = kubectl.items("pvc", "--namespace", NAMESPACE)
        assert len(claims) == len(ZONES), f"claims that are left: {json.dumps(claims)}"
        self.deployment.apply()
        kubectl.wait_whole()
        after = smoke("digest", "kept"), smoke("digest", TABLE)
        assert after == before, f"{before} became {after}"
        return "; ".join(after)


def prepare_image(options: argparse.Namespace, source: Path, image: str) -> None:
    """Build it and give it to the machines, if that is wanted."""
    if not options.load_image:
        return
    engine = find_engine()
    if isinstance(engine, str):
        raise SystemExit(f"--load-image needs a container engine: {engine}")
    build_image(engine, source, image, options.build_network)
    words = [word.replace("{image}", image) for word in shlex.split(options.load_image)]
    subprocess.run(words, check=True, timeout=600)


def parse(argv: list[str]) -> argparse.Namespace:
    """The flags."""
    parser = argparse.ArgumentParser(prog="python -m tests.kubernetes", description=__doc__)
    parser.add_argument(
        "--context", help="kubectl's name of the Kubernetes; without it nothing is done"
    )
    parser.add_argument(
        "--image", default="quorate:1.0.0rc3", help="as the machines find it (quorate:1.0.0rc3)"
    )
    parser.add_argument(
        "--next-image",
        default="",
        help="to upgrade to (the same, started again; with --helm, IMAGE-next)",
    )
    parser.add_argument("--helm", action="store_true", help="try the chart; needs helm")
    parser.add_argument(
        "--only", choices=PARTS, help="one part; features, regions and stretch need helm"
    )
    parser.add_argument(
        "--load-image",
        default="",
        metavar="COMMAND",
        help="build --image, and give it to the machines: 'kind load docker-image {image}'",
    )
    parser.add_argument("--build-network", default="", help="network of the build, such as `host`")
    parser.add_argument("--stop-node", default="", metavar="COMMAND", help="'docker stop {node}'")
    parser.add_argument("--start-node", default="", metavar="COMMAND", help="'docker start {node}'")
    parser.add_argument(
        "--copy-issuer-keys",
        action="store_true",
        help="give routers the keys for service accounts' tokens as a file, where they cannot fetch them",
    )
    parser.add_argument("--clients", type=int, default=4, help="(4)")
    parser.add_argument("--keep", action="store_true", help="leave everything there in the end")
    parser.add_argument(
        "--from",
        dest="earlier",
        nargs="?",
        const=PREVIOUS,
        metavar="COMMIT",
        help="found the cluster that is upgraded and broken with that commit, by default the previous release; "
        "with --helm, begin with that commit's chart. With --helm --only manual, that is upgraded under writes "
        "and a watch, deleted, and restored from a scheduled backup. Its image is IMAGE-earlier",
    )
    options = parser.parse_args(argv)
    if options.earlier and options.only == "manual" and not options.helm:
        parser.error("--only manual takes --from only with --helm")
    return options


def prepare_earlier(options: argparse.Namespace, directory: Path) -> Earlier:
    """Check out the commit that `--from` names, and give its image to the machines."""
    earlier = Earlier(check_out(options.earlier, directory), f"{options.image}-earlier")
    prepare_image(options, *earlier)
    return earlier


def under_faults(options: argparse.Namespace, kubectl: Kubectl, directory: Path) -> int:
    """Upgrade and break a cluster under load. Returns the exit status."""
    first_source, first_image = ROOT, options.image
    if options.earlier:
        first_source, first_image = prepare_earlier(options, directory)
    if options.helm:
        next_image = options.next_image or options.image
        if next_image == first_image:
            next_image += "-next"
            prepare_image(options, ROOT, next_image)
        return ChartTrial(kubectl, first_image, next_image, options.clients).run(first_source)
    deployment = Deployment(kubectl, directory, first_image, options.copy_issuer_keys)
    deployment.manifests = first_source / MANIFESTS.relative_to(ROOT)
    return Trial(options, deployment).run()


def run_part(part: str, options: argparse.Namespace, kubectl: Kubectl, directory: Path) -> int:
    """Run one of `PARTS` on an empty Kubernetes. Returns the exit status."""
    if part == "faults":
        return under_faults(options, kubectl, directory)
    if part == "manual" and options.earlier:
        earlier = prepare_earlier(options, directory)
        Reinstallation(kubectl, options.image, "helm", directory).run_from(earlier)
    elif part == "manual":
        install = "helm" if options.helm else "manifests"
        Reinstallation(kubectl, options.image, install, directory).run()
    elif part == "rebuild":
        RebuildTrial(kubectl, options.image, directory).run()
    elif part == "features":
        FeatureTrial(kubectl, options.image, directory).try_features()
    elif part == "stretch":
        StretchTrial(kubectl, options.image, directory).run()
    else:
        FeatureTrial(kubectl, options.image, directory).try_regions()
    return 0


def chosen_parts(options: argparse.Namespace) -> Sequence[str]:
    """Return the parts to run. Without flags, they are those that need no helm."""
    if options.only or options.earlier:
        return [options.only or "faults"]
    return PARTS if options.helm else ("manual", "rebuild", "faults")


def main(argv: list[str]) -> int:
    """Returns the exit status."""
    options = parse(argv)
    if not options.context:
        print("skipped: name a Kubernetes for tests with --context (--help tells more)")
        return 0
    end_once()
    os.environ["PATH"] += f"{os.pathsep}{INSTALLED / 'bin'}"  # helm and weed
    kubectl = Kubectl(options.context)
    for name in NAMESPACES:
        if kubectl.run("get", "namespace", name, "--ignore-not-found"):
            raise SystemExit(f"there is a namespace {name}, which this did not make")
    prepare_image(options, ROOT, options.image)
    parts, status = chosen_parts(options), 0
    for part in parts:
        print(f"== {part}", flush=True)
        is_last = True
        with tempfile.TemporaryDirectory(prefix="quorate-kubernetes-") as directory:
            try:
                status |= run_part(part, options, kubectl, Path(directory))
                is_last = part == parts[-1]
            finally:
                if not (options.keep and is_last):
                    kubectl.run("delete", "namespace", *NAMESPACES, "--ignore-not-found")
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
