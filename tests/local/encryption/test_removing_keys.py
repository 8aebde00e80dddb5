"""`quorate auth remove-master-key` beside a running cluster."""

import asyncio

from cli.main import main
from runtime.encryption.needs import key_history
from tests.local.database import on_loop
from tests.local.encryption.keyed import (
    NEW,
    NEW_KEY,
    OLD,
    OLD_KEY,
    THIRD,
    THIRD_KEY,
    keyed,
    unmounted,
)
from tests.support.keyed_tables import under


async def remove(cluster, file, key_id, *flags):
    words = ["auth", "remove-master-key", str(file), key_id, "--admin", cluster._target.address]
    return await asyncio.to_thread(main, [*words, *flags])


@on_loop
async def test_a_key_goes_only_when_the_cluster_proves_that_nothing_needs_it(tmp_path, capsys):
    async with keyed(tmp_path, OLD_KEY) as cluster:
        file = cluster._file

        async def refusal(*flags):
            assert await remove(cluster, file, OLD, *flags) == 1
            assert file.read_text().split() == [OLD_KEY, NEW_KEY]
            return capsys.readouterr().err

        await cluster.table("orders")
        assert (await cluster.quorate("backup", "monday")).code == 0
        cluster.give(OLD_KEY, NEW_KEY)
        assert "run `quorate auth rotate-master-key` first" in await refusal("--without-proof")
        await cluster.said("auth", "rotate-master-key")
        assert "cluster backup: monday" in await refusal("--without-proof")
        assert (await cluster.quorate("backups", "--delete", "monday")).code == 0
        await cluster.until(lambda view: not view.jobs)
        assert "give --without-proof" in await refusal("--timeout=0.000001")
        (copy := tmp_path / "of-another-host").write_text(file.read_text())
        for each in (file, copy):
            assert await remove(cluster, each, OLD) == 0
            assert each.read_text().split() == [NEW_KEY]
            assert each.with_name(f"{each.name}.retired").read_text().split() == [OLD_KEY]


@on_loop
async def test_an_unproven_key_needs_the_flag_and_another_cluster_proves_nothing(tmp_path, capsys):
    async with keyed(tmp_path, OLD_KEY) as cluster:
        await cluster.table("orders")
        await cluster.settle()
        cluster.give(THIRD_KEY, OLD_KEY)
        assert THIRD in await cluster.account()
        assert await remove(cluster, cluster._file, THIRD) == 1
        assert "open backups that lie elsewhere" in capsys.readouterr().err
        assert await remove(cluster, cluster._file, THIRD, "--without-proof") == 0
        assert cluster._file.read_text().split() == [OLD_KEY]

        (other := tmp_path / "other").write_text(f"{NEW_KEY}\n{'x' * 44}\n")
        assert await remove(cluster, other, NEW, "--without-proof") == 1
        assert "has no key of" in capsys.readouterr().err
        assert NEW_KEY in other.read_text()


@on_loop
async def test_a_read_only_key_restores_is_never_rotated_to_and_can_be_removed(tmp_path, capsys):
    async with keyed(tmp_path, OLD_KEY) as production:
        await production.table("orders", under(await production.new_kms_key()))
        await production.done("backup", "nightly")
    (other := tmp_path / "of-production").write_text(OLD_KEY)
    async with keyed(tmp_path, NEW_KEY) as staging:
        file = staging._file
        for _ in range(2):
            assert main(["auth", "add-master-key", "--read-only", str(file), str(other)]) == 0
        assert OLD in capsys.readouterr().out
        assert file.read_text().split() == [f"read-only:{OLD_KEY}", NEW_KEY]
        await staging.done("restore", "nightly")
        staging.give(NEW_KEY, f"read-only:{OLD_KEY}")
        await staging.said("auth", "rotate-master-key", "--end-sessions")
        assert staging.admin.access.state().master_key_id == NEW
        assert await remove(staging, file, NEW) == 1
        assert await remove(staging, file, OLD) == 0
        assert file.read_text().split() == [NEW_KEY]
        assert (await staging.account())[OLD]["needs"].keys() == {"other cluster"}
        assert (await staging.call("Scan", TableName="orders"))["Count"]


@on_loop
async def test_another_clusters_key_is_adopted_only_by_its_id(tmp_path):
    async with keyed(tmp_path, OLD_KEY) as production:
        await production.table("orders")
        await production.done("backup", "nightly")
    async with keyed(tmp_path, NEW_KEY) as staging:
        await staging.table("own")
        await staging.settle()

        async def refusal(*flags):
            ended = await staging.command("auth", "rotate-master-key", *flags)
            assert ended.code == 1
            return ended.err

        staging.give(NEW_KEY, OLD_KEY)
        assert f"another cluster, whose backups are in {production.store_prefix}" in await refusal(
            "--end-sessions"
        )
        await staging.until(lambda view: production.store_prefix in key_history(view).homes)
        with unmounted(tmp_path / "store"):
            assert "cannot be read now" in await refusal()
        assert f"not {THIRD}" in await refusal("--to-key", THIRD)
        assert staging.admin.access.state().master_key_id == NEW
        await staging.said("auth", "rotate-master-key", "--to-key", OLD)
        assert staging.admin.access.state().master_key_id == OLD
        staging.give(NEW_KEY, f"read-only:{OLD_KEY}")
        assert await remove(staging, staging._file, OLD) == 1
        assert "that a rotation has replaced" in await refusal()


def test_a_file_keeps_a_key_of_its_own(tmp_path, capsys):
    (file := tmp_path / "keys").write_text(OLD_KEY)
    assert main(["auth", "add-master-key", "--read-only", str(file), str(file)]) == 1
    assert "no other of its own" in capsys.readouterr().err
    assert file.read_text() == OLD_KEY
