"""Commands that hand everything after their name to another package's `main`. They load nothing of the others."""

import gc
import importlib
import sys
from collections.abc import Callable, Sequence

MODULES = {
    "storagenode": "storagenode.launch",
    "router": "router.main",
    "admin": "admin.main",
    "local": "quorate._local.main",
    "new-identity": "storagenode.new_identity.main",
}


def run_process(name: str, arguments: list[str]) -> int:
    """Run one of `MODULES`; returns its exit code."""
    run: Callable[[list[str]], int] = importlib.import_module(MODULES[name]).main
    return run(arguments)


def main(argv: Sequence[str] | None = None) -> int:
    """Run `quorate` as a process of its own; returns its exit code. A cluster's recovery waits for its imports."""
    arguments = list(sys.argv[1:] if argv is None else argv)
    if not arguments or arguments[0] not in MODULES:
        command: Callable[[list[str]], int] = importlib.import_module("admin.command.cli").main
        return command(arguments)
    # What imports make lives for ever: to search it for garbage takes an eighth of their time.
    gc.disable()
    importlib.import_module(MODULES[arguments[0]])
    gc.freeze()
    gc.enable()
    return run_process(arguments[0], arguments[1:])
