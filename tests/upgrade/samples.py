"""Samples: what the code of an earlier commit has stored, with what its clients may expect of it.

`python -m tests.upgrade.samples NAME COMMIT` runs `make` of `test_NAME.py` on that commit's code, and writes
`stored/NAME-COMMIT.tar.xz`. Never write a stored sample anew.

Tokens, streams and archives expire. So a sample is opened with the clock of all processes set to just after it was
made. It is made with the clock in the past, so that its test never depends on the sample's age. `quorate local`
keeps the true time.
"""

import argparse
import json
import os
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack, closing, contextmanager
from datetime import UTC, datetime
from functools import cache
from importlib import import_module
from pathlib import Path
from unittest import mock

import boto3
from botocore.config import Config

from tests.cluster.harness import CREDENTIALS, ROOT, LocalCluster
from tests.damage.old_data import MASTER_KEY, extract, pack
from tests.upgrade.releases import check_out
from tests.upgrade.rolling import STEP_S

STORED = Path(__file__).parent / "stored"
MADE_AT = datetime(2026, 1, 5, tzinfo=UTC)
KEPT = ("storage-*", "local*", "backups", "buckets", "state", "expected.json")
"""What a sample takes from its data directory. `state` is the commands' `XDG_STATE_HOME`."""
ONE_OF_EACH = ("--storage-nodes=1", "--routers=1")


def commits_of(name):
    """Return the commits of which there is such a sample."""
    files = STORED.glob(f"{name}-*.tar.xz")
    return sorted(file.name.partition(".")[0].removeprefix(f"{name}-") for file in files)


def unpack(name, commit, directory):
    """Put a sample into a directory, and return what is expected of it."""
    extract(STORED / f"{name}-{commit}.tar.xz", directory)
    return json.loads((directory / "expected.json").read_text())


def _hooked(**variables):
    paths = str(Path(__file__).with_name("hook")), os.environ.get("PYTHONPATH")
    return mock.patch.dict(os.environ, variables, PYTHONPATH=os.pathsep.join(filter(None, paths)))


def _clock_at(time_s):
    """Set the clock of the processes that are started within the block."""
    return _hooked(SAMPLE_CLOCK_S=str(time_s - time.time()))


@contextmanager
def killing_migrations(file):
    """Kill the block's processes after each write of a migration. Yield a function that counts that by module."""
    file.touch()
    with _hooked(SAMPLE_KILLS=str(file)):
        yield lambda: Counter(
            line.split()[0].rpartition(".")[2] for line in file.read_text().splitlines()
        )


def now_s():
    """Return what that clock shows."""
    return time.time() + float(os.environ["SAMPLE_CLOCK_S"])


@contextmanager
def opened(name, commit, directory):
    """Unpack a sample, and yield what is expected of it. Processes that the block starts have its time."""
    expected = unpack(name, commit, directory)
    with _clock_at(expected["frozen_at"] + 10):
        yield expected


class Cluster(LocalCluster):
    """A cluster with the samples' master key, in `key_file`. `api` gives a boto3 client for a service."""

    def __init__(self, directory, *flags, source):
        self.key_file = directory.with_name("master.key")
        if not self.key_file.exists():
            self.key_file.touch(0o600)
            self.key_file.write_text(f"{MASTER_KEY}\n")
        flags = f"--master-key-file={self.key_file}", "--no-restart", *flags
        super().__init__(directory, *flags, source=source)
        self.clients = ExitStack()
        self.api = cache(self._api)

    def _api(self, service):
        # The retries outlast the restart of an admin that `killing_migrations` has killed.
        config = Config(retries={"mode": "standard", "total_max_attempts": 10})
        client = boto3.client(service, endpoint_url=self.http, config=config, **CREDENTIALS)
        return self.clients.enter_context(closing(client))


@contextmanager
def serving(directory, *flags, source=ROOT):
    """Yield a running `Cluster`. Today's code must log no exception."""
    cluster = Cluster(directory, *flags, source=source)
    cluster.start(STEP_S)
    try:
        with cluster.clients:
            yield cluster
        assert source != ROOT or "Traceback" not in cluster.log_path.read_text()
    except BaseException:
        sys.stderr.write(cluster.log())
        raise
    finally:
        cluster.stop()


def freeze(name, commit, make):
    """Store what `make(source, data)` leaves in the folder `data`, with the expectations that it returns."""
    target = STORED / f"{name}-{commit}.tar.xz"
    with tempfile.TemporaryDirectory(prefix="quorate-old-") as folder:
        source, data = Path(folder, "source"), Path(folder, "data")
        check_out(commit, source)
        # The history of metrics would be most of a sample. `tests.damage.old_history` has its own.
        with _clock_at(MADE_AT.timestamp()), mock.patch.dict(os.environ, QUORATE_HISTORY_DAYS="0"):
            expected = make(source, data) | {"frozen_at": now_s()}
        (data / "expected.json").write_text(json.dumps(expected))
        pack(data, target, *KEPT)
    print(f"{target}: {target.stat().st_size} bytes")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.upgrade.samples", description=__doc__)
    parser.add_argument("name", help="such as streams, for test_streams.py")
    parser.add_argument("commit", help="as `git` knows it; the file is named after it")
    given = parser.parse_args()
    freeze(given.name, given.commit, import_module(f"tests.upgrade.test_{given.name}").make)
