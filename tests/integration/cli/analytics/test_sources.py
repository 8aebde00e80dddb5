"""Exports as a source, and what the commands say before they need the extra."""

import json
import subprocess
import sys
from contextlib import ExitStack

import pytest

from cli import main as cli
from cli.analytics.export_sources import Exports
from cli.analytics.failures import AnalysisFailed
from cli.base.failures import CommandFailed
from tests.integration.cli.analytics.exports import item, write_export
from tests.support.servers.s3_servers import Moto, running

ITEMS = [item(key, n=0) for key in "abcd"]


def read(*places, table="things", say=pytest.fail, environment=None):
    with ExitStack() as stack:
        exports = Exports(list(map(str, places)), environment or {}, stack, say, lambda loss: None)
        snapshot = exports.snapshot(table)
        return snapshot.time, sorted(map(json.loads, snapshot.items()), key=str)


@pytest.mark.parametrize("is_ion", [False, True])
def test_incremental_exports_are_applied_to_the_latest_full_one(tmp_path, is_ion):
    a, b, c, d = ITEMS
    write_export(tmp_path, [item("old")], hour=9)
    write_export(tmp_path, ITEMS, is_ion=is_ion)
    first = [(a, item("a", n=1)), (b, None), (c, item("c", n=1)), (None, item("e"))]
    write_export(tmp_path, first, since=10, hour=11, is_ion=is_ion)
    second = [(a, item("a", n=2)), (None, item("b", n=2)), (c, None)]
    write_export(tmp_path, second, since=11, hour=12, is_ion=is_ion)
    items = [item("a", n=2), item("b", n=2), d, item("e")]
    assert read(tmp_path) == ("2026-12-24T12:00:00.000Z", items)


def test_changes_without_their_full_export_or_with_a_gap_are_refused(tmp_path):
    folder = write_export(tmp_path, [(None, item("e"))], since=11, hour=12)
    with pytest.raises(AnalysisFailed, match="only incremental exports of things"):
        read(folder)
    write_export(tmp_path, ITEMS)
    with pytest.raises(CommandFailed, match="do not follow on the full export"):
        read(tmp_path)


def test_a_copied_folder_may_have_any_name(tmp_path):
    folder = write_export(tmp_path, ITEMS).rename(tmp_path / "my export")
    assert read(folder)[1] == ITEMS


@pytest.mark.needs(Moto.program)
def test_exports_are_read_from_a_bucket(tmp_path):
    write_export(tmp_path / "bucket", ITEMS)
    write_export(tmp_path / "bucket", [(ITEMS[0], None)], since=10, hour=11)
    with running(Moto(tmp_path / "s3")) as server, server.client() as client:
        server.make_bucket("reports")
        for file in (tmp_path / "bucket").rglob("*.*"):
            key = f"daily/{file.relative_to(tmp_path / 'bucket')}"
            client.put_object(Bucket="reports", Key=key, Body=file.read_bytes())
        assert read("s3://reports/daily", environment=server.environment)[1] == ITEMS[1:]


def test_an_unfinished_export_is_named_and_left_out(tmp_path):
    said = []
    (write_export(tmp_path, [], hour=11) / "manifest-summary.json").unlink()
    with pytest.raises(AnalysisFailed, match="has no finished export"):
        read(tmp_path, say=said.append)
    write_export(tmp_path, ITEMS)
    assert read(tmp_path, say=said.append)[1] == ITEMS
    assert said[-1].startswith("export 011-things has no manifest-summary.json")


def test_a_table_must_be_in_exactly_one_place(tmp_path):
    one, other = (write_export(tmp_path / name, ITEMS) for name in "ab")
    with pytest.raises(AnalysisFailed, match="no export of Things, but of things"):
        read(one, table="Things")
    with pytest.raises(AnalysisFailed, match="in several places"):
        read(one, other)


def test_damage_is_found(tmp_path):
    folder = write_export(tmp_path, ITEMS)
    one, other = folder.glob("data/*")
    one.write_bytes(other.read_bytes())
    with pytest.raises(CommandFailed, match="does not match its manifest"):
        read(folder)
    one.unlink()
    with pytest.raises(CommandFailed, match=f"lacks its file .*{one.name}"):
        read(folder)
    listed = folder / "manifest-files.json"
    listed.write_text(listed.read_text().splitlines()[0])
    with pytest.raises(CommandFailed, match=r"does not match its \.md5"):
        read(folder)
    (folder / "manifest-files.md5").unlink()
    with pytest.raises(CommandFailed, match="does not list the 4 items"):
        read(folder)


@pytest.mark.parametrize("wrong", [{"": {"S": "a"}}, {"n": {"N": "1" * 39}}, {"x": {"Q": 1}}])
def test_an_item_that_no_table_can_have_is_refused(tmp_path, wrong):
    with pytest.raises(AnalysisFailed, match="has an item that DynamoDB refuses"):
        read(write_export(tmp_path, [item("a") | wrong]))


def test_without_the_extra_the_commands_say_how_to_get_it(monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    for command in (["sql", "select 1"], ["parquet", "things", "--out", "new"]):
        assert cli.main(command) == 1
        assert "needs pyarrow: install the extra quorate[sql]" in capsys.readouterr().err


def test_other_commands_load_nothing_of_the_extra():
    code = "import sys, cli.main as cli; cli.build_parser(); print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert not {"pyarrow", "duckdb", "cli.analytics.running"} & set(loaded)
