"""A replica leaves a global table whose other region runs the previous release, by the example of the manual."""

import re

import pytest

from tests.cluster.harness import ROOT
from tests.upgrade.regions import A, B, Region, await_replicas, linked
from tests.upgrade.releases import PREVIOUS, check_out

TABLE = "songs"
ITEMS = {"Nina Simone": 1}


def run_example(client):
    page = (ROOT / "docs/run/global-tables.md").read_text()
    code = re.search(r"<!-- example: disassociate -->\n```python\n(.*?)```", page, re.S)[1]
    exec(code, {"there": client})


@pytest.mark.parametrize("added", [A, B], ids=["by the new release", "by the old one"])
def test_both_tables_stay(tmp_path, added):
    check_out(PREVIOUS, source := tmp_path / "old")
    with linked(Region(tmp_path, A, source), Region(tmp_path, B, ROOT)) as (old, new):
        first, second = (new, old) if added == A else (old, new)
        first.create(TABLE)
        first.update(TABLE, "Create", second)
        await_replicas(TABLE, old, new)
        new.write(TABLE, ITEMS)

        run_example(new.db)
        for region in (old, new):
            await_replicas(TABLE, region)
            assert region.items(TABLE) == ITEMS
