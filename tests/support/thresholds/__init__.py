"""Sets the thresholds of `thresholds.toml`, in this process or in those that it starts.

A threshold is a constant of a module, named `module.CONSTANT`, or a setting, named `settings.VARIABLE`. The product
has no switch for its constants, so they cost it nothing: they are replaced from outside.
"""

import ast
import itertools
import json
import os
import random
import sys
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import cache
from importlib import import_module
from math import inf
from pathlib import Path
from typing import Any
from unittest.mock import patch

HERE = Path(__file__).parent
UNREACHED = 1 << 30
PRODUCT = (
    "admin",
    "catalog",
    "cli",
    "datamodel",
    "proto",
    "quorate",
    "raft",
    "router",
    "runtime",
    "services",
    "storagenode",
)

THRESHOLDS: dict[str, tuple[Any, Any]] = {
    f"{module}.{name}": (low, UNREACHED if high == inf else high)
    for kind in tomllib.loads((HERE / "thresholds.toml").read_text("utf-8")).values()
    for module, constants in kind.items()
    for name, (low, high) in constants.items()
}
"""The lowest and the highest value of each threshold."""

_SLOW_READ = "storagenode.engines.cold_reads.readers.SLOW_S"


def lowest() -> dict[str, Any]:
    return {name: low for name, (low, _) in THRESHOLDS.items()}


def highest() -> dict[str, Any]:
    return {name: high for name, (_, high) in THRESHOLDS.items()}


def drawn(chance: random.Random) -> dict[str, Any]:
    """Put about a third of the thresholds at each extreme, and leave the rest as they are."""
    return {name: chance.choice(both) for name, both in THRESHOLDS.items() if chance.randrange(3)}


def environment(values: Mapping[str, Any]) -> dict[str, str]:
    """Return the variables with which a process and its children have these values (`sitecustomize.py`)."""
    constants, settings = _by_module(values)
    path = filter(None, (str(HERE), os.environ.get("PYTHONPATH")))
    return {
        **settings,
        "PYTHONPATH": os.pathsep.join(path),
        "TEST_THRESHOLDS": json.dumps(constants),
        "TEST_READS_FROM_DISK": "1" if values.get(_SLOW_READ) == 0 else "",
    }


@contextmanager
def applied(values: Mapping[str, Any]) -> Iterator[None]:
    """Give this process these values. Enter it before the product's parts are created."""
    constants, settings = _by_module(values)
    modules = {name: import_module(name) for name in constants}
    with ExitStack() as stack:
        stack.enter_context(patch.dict(os.environ, settings))
        if values.get(_SLOW_READ) == 0:
            stack.enter_context(patch("runtime.system.blocks_read", itertools.count().__next__))
        usual = {
            module: {name: getattr(modules[module], name) for name in names}
            for module, names in constants.items()
        }
        stack.callback(_assign, usual)
        _assign(constants)
        yield


def _assign(constants: Mapping[str, Mapping[str, Any]]) -> None:
    """Set constants in their own modules, and in each loaded module that has imported them."""
    names = {name for values in constants.values() for name in values}
    for module_name, module in list(sys.modules.items()):
        if module_name.partition(".")[0] in PRODUCT:
            for name in names.intersection(vars(module)):
                home = _imports(module.__file__).get(name, module_name)
                if name in constants.get(home, ()):
                    setattr(module, name, constants[home][name])


@cache
def _imports(path: str) -> dict[str, str]:
    """Return the module from which a file imports each name."""
    return {
        alias.name: node.module
        for node in ast.parse(Path(path).read_bytes()).body
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
    }


def _by_module(values: Mapping[str, Any]) -> tuple[dict[str, dict[str, Any]], dict[str, str]]:
    """Return the constants by their modules, and the settings as variables."""
    constants: dict[str, dict[str, Any]] = {}
    for threshold, value in values.items():
        module, _, name = threshold.rpartition(".")
        constants.setdefault(module, {})[name] = value
    settings = constants.pop("settings", {})
    return constants, {name: str(value) for name, value in settings.items()}
