"""The commands that are a process of their own. Each is imported by name, and only when it is to run."""

import importlib
from collections.abc import Callable

MODULES = {
    "storagenode": "storagenode.launch",
    "router": "router.main",
    "admin": "admin.main",
    "function-runner": "cli.launching.function_runner",
    "new-identity": "storagenode.new_identity.main",
}
"""By command, the module whose `main` gets all arguments after the command's name."""


def run_process(module: str, arguments: list[str]) -> int:
    """Run the `main` of a module; returns its exit code."""
    run: Callable[[list[str]], int] = importlib.import_module(module).main
    return run(arguments)
