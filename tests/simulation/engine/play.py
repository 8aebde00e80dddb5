"""Runs one seed in a new interpreter.

A fork would not do: LevelDB has one background thread for the whole process, and a child of a process that has
started it waits for that thread for ever. The filter of absent keys also needs the seed to decide `hash`.
"""

import json
import os
import subprocess
import sys
import tempfile
from collections import Counter
from types import SimpleNamespace

from tests.simulation.campaigns.effects import REACHED
from tests.simulation.campaigns.probes import ROOT
from tests.simulation.options import Violation

PLANTED = ""
"""The name of the bug that the new interpreter plants."""
_IN_MEMORY = "/dev/shm"  # there a sync takes no time
_PROGRAM = f"""
import sys
from tests.simulation.campaigns.probes import switch_probes_on
switch_probes_on("storagenode/engines")
from {__package__} import lives, scenes
if script := sys.argv.pop():
    scenes.direct(script)
lives.main()
"""


def simulate(seed: int, *, is_tracing: bool = False, script: str = "") -> SimpleNamespace:
    """Run one seed. Its `stats` count the probes and effects that it has reached, and it always has a `trace`.

    A `script` names a method of `scenes.Scene`, which directs the lives.
    """
    parent = _IN_MEMORY if os.access(_IN_MEMORY, os.W_OK) else None
    with tempfile.TemporaryDirectory(prefix="quorate-engine-", dir=parent) as directory:
        output = subprocess.check_output(
            [sys.executable, "-c", _PROGRAM, str(seed), directory, PLANTED, script],
            cwd=ROOT,
            env=os.environ | {"PYTHONHASHSEED": str(seed % 2**32)},
        )
    reached, trace, failure = json.loads(output)
    REACHED.update(reached)
    world = SimpleNamespace(stats=Counter(reached), trace=trace)
    if failure:
        violation = Violation(*failure)
        violation.world = world
        raise violation
    return world
