"""A cluster backup never keeps the part of a table that a new global replica has so far."""

import json

from tests.conformance.tables import create_request
from tests.local.backups.operators import missing, operated
from tests.local.database import HERE, THERE, on_loop
from tests.local.test_members import gate, is_filling


@on_loop
async def test_a_cluster_backup_names_a_replica_whose_copy_has_not_ended(tmp_path, monkeypatch):
    pulls = gate(monkeypatch, "Pull")
    pulls.clear()
    async with operated(tmp_path, f"--regions={HERE},{THERE}") as site:
        database, updates = site.database, [{"Create": {"RegionName": HERE}}]
        await database.call("CreateTable", THERE, **create_request("items", "S"))
        await database.put("a", THERE)
        await database.on_table("UpdateTable", THERE, ReplicaUpdates=updates)
        await site.until(is_filling)
        early = await site.quorate("backup", "early", "--json")
        assert (early.code, missing(json.loads(early.out))) == (1, [("table", "items")])

        pulls.set()
        await site.until(lambda view: not view.tables["items"].awaits_copy)
        await site.done("backup", "whole")
        assert await site.keys("items") == ["a"]
