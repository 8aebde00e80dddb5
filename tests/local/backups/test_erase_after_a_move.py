"""What `quorate erase` says of the cluster from whose backup a table came."""

import asyncio
import json

from catalog.backups.rows import BackupRow
from cli.main import main
from tests.conformance.tables import create_request
from tests.local.backups.operators import operated
from tests.local.database import on_loop
from tests.support.erasing import erase_arguments


@on_loop
async def test_the_old_cluster_counts_until_all_its_backups_are_covered_or_gone(tmp_path, capsys):
    async def erase(cluster, *arguments):
        command = [*arguments, "--json", "--admin", cluster.address]
        code = await asyncio.to_thread(main, command)
        relatives = json.loads(capsys.readouterr().out)["erasures"][-1]["relatives"]
        return code, [(e["place"], e["table_id"], e["is_covered_to_fork"]) for e in relatives]

    async def delete_backup(name):
        await old.done("backups", "--delete", name)
        await old.until(lambda view: all(e.name != name for e in view.rows(BackupRow).values()))

    async with operated(tmp_path) as old, operated(tmp_path) as new:
        created = await old.call("CreateTable", **create_request("orders", "S"))
        origin = old.store_prefix, created["TableDescription"]["TableId"]
        await old.put("orders", "ada", "bob", "eve")
        for name in ("moved", "later"):
            await old.done("backup", name)
        await new.done("restore", "moved", "--from", old.store_prefix)

        ada, report = erase_arguments("orders", keys=["ada"]), ("erase", "orders", "--report")
        assert await erase(new, *ada) == (4, [(*origin, False)])
        assert await erase(new, *ada, "--ancestor", origin[1]) == (4, [(*origin, True)])
        await delete_backup("later")
        assert await erase(new, *report) == (0, [])

        assert await erase(new, *erase_arguments("orders", keys=["bob"])) == (4, [(*origin, False)])
        await delete_backup("moved")
        assert await erase(new, *report) == (0, [])
        assert await old.keys("orders") == ["ada", "bob", "eve"]
