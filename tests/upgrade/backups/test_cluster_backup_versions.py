"""Cluster backups of each version verify and restore. Never write the stored ones anew.

Each file is the store of a cluster after `everything.use_everything`, with a further table `locked`. It has the
backups `monday` and `tuesday`, and the key of that table was disabled during the second.
Release 0.8.0 wrote version 1.
"""

import json
import tarfile
from pathlib import Path

import pytest

from catalog.cluster_version import NEWEST
from catalog.dax.rows import DaxConfiguration
from catalog.identities.rows import User
from catalog.triggers.rows import DestinationRow, FunctionRow, MappingRow
from tests.local.backups.everything import NEW_KEY, OLD_KEY
from tests.local.backups.operators import missing, operated, table_names
from tests.local.database import on_loop

TABLES = {"orders", "plain", "vectors", "locked"}
SERVICES = {FunctionRow: 2, MappingRow: 1, DestinationRow: 1, DaxConfiguration: 1}


def unpack(version, store):
    """Return the store prefix of the cluster."""
    with tarfile.open(
        Path(__file__).with_name("cluster_backups") / f"version-{version}.tar.xz"
    ) as file:
        for member in file:
            (store / member.name).parent.mkdir(parents=True, exist_ok=True)
            (store / member.name).write_bytes(file.extractfile(member).read())
    return "/".join(member.name.split("/")[:2])


@pytest.mark.parametrize("version", [1, 2])
@on_loop
async def test_a_backup_verifies_restores_and_says_what_it_does_not_hold(tmp_path, version):
    prefix = unpack(version, tmp_path)
    keys = "--encryption=on", "--master-key", f"{NEW_KEY} {OLD_KEY}"
    async with operated(tmp_path, *keys) as wary:
        # It has a change of a table with a KMS key, which no release up to 1.0.0rc1 has signed.
        refused = await wary.quorate("backups", "verify", "monday")
        assert (refused.code, f"--trust-plain-backups {prefix}" in refused.out) == (1, True), (
            refused
        )
    async with operated(tmp_path, *keys, "--trust-plain-backups", prefix) as new:
        verified = await new.quorate("backups", "verify", "monday")
        assert verified.code == 0, verified
        assert ("release 0.8.0 or older holds none" in verified.out) == (version == 1)
        ran = await new.quorate("restore", "tuesday", "--dry-run", "--json")
        assert (ran.code, missing(json.loads(ran.out))) == (1, [("table", "locked")])

        ran = await new.quorate("restore", "--from", prefix, "--latest")
        # That table comes from an older backup than all else.
        assert ran.code == 1, ran
        (lacked,) = (line for line in ran.out.splitlines() if line.startswith("LEFT OUT"))
        assert lacked.startswith("LEFT OUT: resource policy of table locked")
        assert ("release 0.8.0 or older holds none" in ran.out) == (version == 1)
        view = new.admin.catalog.view
        assert table_names(view) == TABLES
        assert view.cluster_version == NEWEST, "a backup takes no version back"
        for name in TABLES:
            assert await new.keys(name) == ["first"]
        assert [each.name for each in view.rows(User).values()] == ["alice"]
        counts = {row_type: len(view.rows(row_type)) for row_type in SERVICES}
        assert counts == (dict.fromkeys(SERVICES, 0) if version == 1 else SERVICES)
