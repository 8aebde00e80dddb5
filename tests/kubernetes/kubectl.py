"""`kubectl` with one context, and what is asked of it again and again."""

import json
import subprocess
from collections.abc import Mapping
from typing import Any

from tests.support.waiting import wait_until

COMMAND_S = 600.0
NAMESPACE = "quorate"
STORAGE = "app.kubernetes.io/component=storagenode"


class Failed(AssertionError):
    """A command that did not end well; with what it said."""


class Kubectl:
    """All commands go to one cluster."""

    def __init__(self, context: str, namespace: str = NAMESPACE) -> None:
        self.context = context
        self.namespace = namespace
        self.words = ("kubectl", "--context", context)

    def run(self, *arguments: str, stdin: str = "", timeout_s: float = COMMAND_S) -> str:
        """What the command prints.

        Raises:
            Failed: It did not end well.
        """
        done = subprocess.run(
            [*self.words, *arguments], input=stdin, capture_output=True, text=True, timeout=timeout_s, check=False
        )  # fmt: skip
        if done.returncode:
            raise Failed(f"kubectl {' '.join(arguments)}: {done.stdout}{done.stderr}")
        return done.stdout

    def here(self, *arguments: str, **others: Any) -> str:
        """The same in the cluster's namespace."""
        return self.run("--namespace", self.namespace, *arguments, **others)

    def create_namespace(self, name: str) -> None:
        """Return when pods can be created in it, which needs its default service account."""
        self.run("create", "namespace", name)
        account = ("--namespace", name, "get", "serviceaccount", "default", "--ignore-not-found")
        wait_until(lambda: self.run(*account), COMMAND_S, f"a service account in {name}", 0.5)

    def helm(self, *arguments: str, values: Mapping[str, Any], timeout_s: float = COMMAND_S) -> str:
        """Run helm in the cluster's namespace, with `values` on its standard input. Returns what it prints."""
        words = ["helm", "--kube-context", self.context, "--namespace", self.namespace, *arguments]
        done = subprocess.run(
            words, input=json.dumps(values), capture_output=True, text=True, timeout=timeout_s, check=False
        )  # fmt: skip
        if done.returncode:
            raise Failed(f"helm {' '.join(arguments)}: {done.stdout}{done.stderr}")
        return done.stdout

    def items(self, *arguments: str) -> list[dict[str, Any]]:
        """Objects that `get` lists."""
        found: list[dict[str, Any]] = json.loads(self.run("get", *arguments, "-o", "json"))["items"]
        return found

    def quorate(self, *arguments: str, pod: str = "deployment/admin") -> str:
        """What a `quorate` command says in a pod; without any flag but those given."""
        return self.here("exec", pod, "--", "quorate", *arguments)

    def status(self) -> dict[str, Any]:
        """Of the cluster, also if it is not healthy."""
        words = ("sh", "-c", "quorate status --json || [ $? = 3 ]")
        found: dict[str, Any] = json.loads(self.here("exec", "deployment/admin", "--", *words))
        return found

    def wait_whole(self, timeout_s: float = COMMAND_S) -> None:
        """Return when every pod is as it is to be, and every partition has all its replicas.

        (An admin may end while it is asked.)
        """

        def is_whole() -> bool:
            for kind in ("admin", "router"):
                self.here("rollout", "status", f"deployment/{kind}", f"--timeout={timeout_s:.0f}s")
            try:
                self.quorate("wait", "--timeout", "60")
            except Failed:
                return False
            return True

        wait_until(is_whole, timeout_s, "the cluster is whole", 1.0)

    def node_of(self, pod: str) -> str:
        """The machine that it runs on."""
        return self.here("get", "pod", pod, "-o", "jsonpath={.spec.nodeName}")
