"""Replaces the constants in `TEST_THRESHOLDS` as soon as their modules have run, before others can import them."""

import itertools
import json
import os
from importlib.machinery import SourceFileLoader

_constants = json.loads(os.environ.get("TEST_THRESHOLDS", "{}"))
if os.environ.get("TEST_READS_FROM_DISK"):
    _constants["runtime.system"] = {"blocks_read": itertools.count().__next__}
_execute = SourceFileLoader.exec_module


def _execute_and_replace(loader, module):
    _execute(loader, module)
    for name, value in _constants.get(module.__name__, {}).items():
        assert hasattr(module, name), f"{module.__name__} has no {name}"
        setattr(module, name, value)


SourceFileLoader.exec_module = _execute_and_replace
