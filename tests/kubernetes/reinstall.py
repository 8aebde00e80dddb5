"""Follows docs/run/kubernetes.md: install, write, back up, delete the namespace, install again, restore, read.

The second installation is another checkout and another shell. It gets only the saved secrets and the bucket.
"""

import json
import shlex
import shutil
from pathlib import Path

from tests.cluster.harness import ROOT
from tests.containers.compose import free_ports
from tests.containers.inside import step
from tests.containers.manual import REMINDER, SAVED_COPY, Shell, blocks_of
from tests.containers.master_key import change_master_key, master_key_id
from tests.containers.upgrading import (
    SCHEDULE,
    Earlier,
    digests,
    next_scheduled_backup,
    upgrade_under_writes,
)
from tests.kubernetes.kubectl import NAMESPACE, Kubectl
from tests.kubernetes.steps import ENDPOINT, find_machines, make_clients
from tests.kubernetes.store import Store, start_store
from tests.support.waiting import wait_until

PAGE = "kubernetes.md"
REGION = "us-east-1"
EXAMPLE_ENDPOINT = "https://s3.example.com"
IN_ADMIN = "kubectl -n quorate exec deploy/admin -c admin --"


class Reinstallation:
    """The chart if `install` is the page's step `helm`, or the manifests if it is `manifests`."""

    def __init__(self, kubectl: Kubectl, image: str, install: str, directory: Path) -> None:
        self._kubectl, self._image, self._install = kubectl, image, install
        self._directory = directory
        self._notes = str(directory / "application.json")
        (port,) = free_ports(1)
        self._endpoint = f"https://127.0.0.1:{port}"
        self._steps = blocks_of(
            PAGE, "step", {"service/router 8000": f"service/router {port}:8000"}
        )

    def _files(self, store: Store, image: str) -> dict[str, str]:
        """Return the page's files, with this Kubernetes's image, zones, disks and store."""
        repository, _, tag = image.rpartition(":")
        zones = find_machines(self._kubectl).zones
        version = blocks_of(PAGE, "file")["production.yaml"].partition("tag: ")[2].partition("}")[0]
        own = {
            "registry.example.com/quorate": repository,
            f"ag: {version}}}": f'ag: "{tag}"}}',  # the chart's `tag`, and kustomize's `newTag`
            "size: 200Gi, storageClass: local-ssd": "size: 2Gi",
            EXAMPLE_ENDPOINT: store.endpoint,
            "YOUR-KEY-ID": store.key_id,
            "YOUR-SECRET": store.secret,
        }
        own |= {
            f"eu-west-1{letter}": zone for letter, zone in zip("abc", zones.values(), strict=True)
        }
        return blocks_of(PAGE, "file", own)

    def _checkout(self, name: str, files: dict[str, str], source: Path = ROOT) -> Shell:
        folder = self._directory / name
        shutil.copytree(source / "deploy", folder / "deploy")
        for path, text in files.items():
            (folder / path).parent.mkdir(exist_ok=True)
            (folder / path).write_text(text)
        context = shlex.quote(self._kubectl.context)
        prelude = f"""
            kubectl() {{ command kubectl --context {context} "$@"; }}
            helm() {{ command helm --kube-context {context} "$@"; }}
            export AWS_ENDPOINT_URL_DYNAMODB={self._endpoint}
        """
        return Shell(folder, prelude)

    def _follow(self, shell: Shell, *names: str) -> str:
        """Run steps of the page. Returns the last line that they print."""
        return shell.run("".join(self._steps[name] for name in names)).rpartition("\n")[2]

    def _use(self, shell: Shell, action: str) -> str:
        return shell.application(action, self._endpoint, REGION, self._notes)

    def _install_first(self, shell: Shell, is_present: bool = True) -> None:
        """An earlier commit, for which `is_present` is false, may back up before the secrets are saved."""
        printed = shell.run(self._steps["prepare"] + self._steps[self._install])
        if self._install == "helm":
            assert self._steps["save"] in printed + "\n", printed
        assert REMINDER in self._kubectl.here("logs", "deployment/secrets")
        if is_present:
            assert REMINDER in shell.refusal(self._steps["backup"])
        assert REMINDER not in shell.run(self._steps["save"] + self._steps["connect"])
        assert "encrypted under the master key" in self._kubectl.quorate("status")

    def _delete(self, shell: Shell) -> None:
        def has_volumes() -> bool:
            claims = (each["spec"].get("claimRef", {}) for each in self._kubectl.items("pv"))
            return any(claim.get("namespace") == NAMESPACE for claim in claims)

        assert has_volumes()
        self._follow(shell, "delete")
        wait_until(lambda: not has_volumes(), 300, "the volumes are deleted", 1.0)

    def run(self) -> None:
        """Follow the page."""
        store = start_store(self._kubectl, self._image)
        files = self._files(store, self._image)
        with self._checkout("first", files) as first:
            if self._install == "manifests":
                first.run(self._steps["name-store"].replace(EXAMPLE_ENDPOINT, store.endpoint))
                files["s3.env"] = (first.folder / "s3.env").read_text()
            step(f"the manual: installed ({self._install})", lambda: self._install_first(first))
            key_id = change_master_key(first, "kubernetes", IN_ADMIN)
            step("the manual: written", lambda: self._use(first, "write"))
            step("the manual: backed up", lambda: self._follow(first, "backup"))
            step("the manual: the namespace is deleted", lambda: self._delete(first))
        with self._checkout("second", files) as second:
            shutil.copy(first.folder / SAVED_COPY, second.folder)
            again = ("prepare-again", self._install, "restore")
            step("the manual: installed again, restored", lambda: self._follow(second, *again))
            assert REMINDER not in second.run(self._steps["connect"])
            step("the manual: read", lambda: self._use(second, "read"))
            assert master_key_id(second, IN_ADMIN) == key_id

    def _images(self) -> set[str]:
        pods = self._kubectl.items("pods", "--namespace", NAMESPACE)
        staying = (pod for pod in pods if "deletionTimestamp" not in pod["metadata"])
        return {pod["spec"]["containers"][0]["image"] for pod in staying}

    def run_from(self, earlier: Earlier) -> None:
        """Follow the page with an earlier chart, upgrade that, and restore a backup that the schedule has made."""
        kubectl = self._kubectl
        store = start_store(kubectl, self._image)
        earlier_files, files = self._files(store, earlier.image), self._files(store, self._image)
        for each in (earlier_files, files):
            each["production.yaml"] += f"admin: {json.dumps({'settings': SCHEDULE})}\n"
        with self._checkout("first", earlier_files, earlier.source) as first:
            step("the manual: installed", lambda: self._install_first(first, is_present=False))
            assert self._images() == {earlier.image}
            step("the manual: written", lambda: self._use(first, "write"))
        inside = make_clients(kubectl, earlier.image, find_machines(kubectl).for_clients)
        inside.sign_in(kubectl.here("exec", "deployment/secrets", "--", "quorate-secrets", "env"))
        with self._checkout("upgraded", files) as upgraded:
            upgrade_under_writes(inside, ENDPOINT, lambda: self._follow(upgraded, "upgrade")[:0])
            assert self._images() == {self._image}
            written = digests(inside, ENDPOINT)
            backup = next_scheduled_backup(kubectl.quorate)
            step("the manual: the namespace is deleted", lambda: self._delete(upgraded))
        self._steps["restore"] = self._steps["restore"].replace("nightly", backup)
        with self._checkout("second", files) as second:
            shutil.copy(first.folder / SAVED_COPY, second.folder)
            again = ("prepare-again", "helm", "restore", "connect")
            step("the manual: installed again, restored", lambda: self._follow(second, *again)[:0])
            step("the manual: read", lambda: self._use(second, "read"))
        assert digests(inside, ENDPOINT) == written
        print(f"verdict: upgraded, and restored with what was written meanwhile: {written}")
