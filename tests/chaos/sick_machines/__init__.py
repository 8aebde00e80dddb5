"""Wrong clocks and slow disks for single processes of a cluster of our own, by way of `hook/sitecustomize.py`."""

import json
import os
from contextlib import contextmanager
from pathlib import Path
from unittest import mock

FOLDER = "CHAOS_MACHINES"


def hooked(folder):
    """Give the hook to the processes that are started within the block."""
    folder.mkdir()
    paths = str(Path(__file__).with_name("hook")), os.environ.get("PYTHONPATH")
    variables = {FOLDER: str(folder), "PYTHONPATH": os.pathsep.join(filter(None, paths))}
    return mock.patch.dict(os.environ, variables)


@contextmanager
def sick(name, *, clock_s=0.0, sync_s=0.0):
    """Move a process's clock and delay its syncs. Yield a function that tells whether a sync has waited."""
    file = Path(os.environ[FOLDER], name)
    draft, proof = file.with_suffix(".new"), file.with_suffix(".delayed")
    proof.unlink(missing_ok=True)
    draft.write_text(json.dumps({"clock_s": clock_s, "sync_s": sync_s}))
    draft.replace(file)
    try:
        yield proof.exists
    finally:
        file.unlink()
