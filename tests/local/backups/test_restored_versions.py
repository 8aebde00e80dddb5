"""Which zip files an admin keeps, and how versions, aliases and layers come back from a cluster backup."""

import asyncio
import json

from admin.triggers import reconciler
from catalog.migrations.m6_zips import OLD_ZIPS
from catalog.triggers.rows import FunctionRow
from catalog.triggers.version_rows import AliasRow, VersionRow
from runtime.triggers.store import ZIPS
from tests.local.backups.everything import OLD_KEY, outside, served
from tests.local.backups.operators import missing
from tests.local.database import on_loop
from tests.support.triggers import invoke, publish_layer, zip_function, zipped

KEY = ("--master-key", OLD_KEY)
F = {"FunctionName": "orders"}
TELLS = "import shared\ndef handler(event, context):\n    return [{!r}, shared.NAME]"


def deploy(functions):
    """Make three zip files: one that only version 1 needs, one of a deleted layer, and that of `$LATEST`."""
    layer = publish_layer(functions, {"python/shared.py": "NAME = 'layer'"})
    zip_function(functions, TELLS.format("old"), "orders", Layers=[layer], Publish=True)
    functions.create_alias(**F, Name="live", FunctionVersion="1")
    functions.update_function_code(**F, ZipFile=zipped({"index.py": TELLS.format("new")}))
    functions.delete_layer_version(LayerName="layer", VersionNumber=1)


async def call(method, **request):
    return await asyncio.to_thread(method, **request)


@on_loop
async def test_a_zip_file_is_kept_while_anything_needs_it(tmp_path, monkeypatch):
    with outside() as world:
        async with served(tmp_path, world, *KEY) as cluster:
            functions, view = cluster.client("lambda"), cluster.admin.catalog.view

            async def zips_left():
                with monkeypatch.context() as patch:
                    patch.setattr(reconciler, "UNUSED_ZIP_S", -60)
                    await cluster.admin.reconcile_now()
                return len(await cluster.admin.api.cluster_backups.context.triggers.listed_zips())

            await asyncio.to_thread(deploy, functions)
            await asyncio.to_thread(publish_layer, functions, {"unused": ""}, "spare")
            assert await zips_left() == 4
            await call(functions.update_function_configuration, **F, Layers=[])
            await call(functions.delete_layer_version, LayerName="spare", VersionNumber=1)
            assert await zips_left() == 3
            await call(functions.delete_alias, **F, Name="live")
            await call(functions.delete_function, **F, Qualifier="1")
            assert await zips_left() == 1
            await call(functions.publish_version, **F)
            await call(functions.create_alias, **F, Name="live", FunctionVersion="2")
            await call(functions.delete_function, **F)
            await cluster.until(lambda _: not view.rows(FunctionRow))
            assert await zips_left() == 0
            assert not view.rows(VersionRow)
            assert not view.rows(AliasRow)


@on_loop
async def test_zip_files_move_from_the_old_list_and_the_unused_one_is_deleted(
    tmp_path, monkeypatch
):
    with outside() as world:
        async with served(tmp_path, world, *KEY) as cluster:
            functions = cluster.client("lambda")
            store = cluster.admin.api.cluster_backups.context.triggers
            for name in ("orders", "deleted"):
                await asyncio.to_thread(zip_function, functions, "", name)
            await call(functions.publish_version, **F)
            await call(functions.delete_function, FunctionName="deleted")
            kept = cluster.admin.catalog.view.rows(FunctionRow)["orders"].code.zip_id
            await cluster.admin.reconcile_now()
            old = await store.listed_zips()
            await store.put(OLD_ZIPS, old)
            await store.clear(ZIPS)
            assert (len(old), await store.listed_zips()) == (2, {})
            for each in cluster.admin._reconcilers:  # as when the admin has lost its lease
                each.forget()
            await cluster.admin.reconcile_now()
            assert (await store.get(OLD_ZIPS, float), await store.listed_zips()) == ({}, old)
            monkeypatch.setattr(reconciler, "UNUSED_ZIP_S", -60)
            await cluster.admin.reconcile_now()
            assert set(await store.listed_zips()) == {kept}


@on_loop
async def test_versions_come_back_with_their_code_and_their_deleted_layers(tmp_path):
    def use(functions):
        assert invoke(functions, name="orders:live") == (False, ["old", "layer"])
        assert functions.publish_version(**F)["Version"] == "2"
        assert publish_layer(functions, {"a": ""}).endswith(":layer:2")
        functions.delete_alias(**F, Name="live")
        functions.delete_function(**F, Qualifier="1")

    with outside() as world:
        async with served(tmp_path, world, *KEY) as old:
            await asyncio.to_thread(deploy, old.client("lambda"))
            await old.done("backup", "whole")
            assert len(list(tmp_path.glob("*/*/clusters/*/code/[!.]*"))) == 3
            (version,) = old.admin.catalog.view.rows(VersionRow).values()
            store = old.admin.api.cluster_backups.context.triggers
            await store.delete_zip(version.function.code.zip_id)
            ran = await old.quorate("backup", "without")
            assert ran.code == 1
            assert "LEFT OUT: function version orders:1: its code is damaged" in ran.out
        async with served(tmp_path, world, *KEY) as new:
            functions = new.client("lambda")
            ran = await new.quorate("restore", "without", "--json")
            assert (ran.code, missing(json.loads(ran.out))) == (
                1,
                [("function version", "orders:1")],
            )
            assert not new.admin.catalog.view.rows(AliasRow)
            # The function is there already, and gets what it lacks.
            ran = await new.quorate("restore", "whole", "--json")
            assert ("function version", "orders:1") in missing(json.loads(ran.out))
            assert not new.admin.catalog.view.rows(VersionRow)
            assert (await new.done("restore", "whole", "--revive"))["omissions"] == []
            await asyncio.to_thread(use, functions)
            await new.done("restore", "whole", "--revive")
            listed = await call(functions.list_versions_by_function, **F)
            assert [each["Version"] for each in listed["Versions"]] == ["$LATEST", "1", "2"]
