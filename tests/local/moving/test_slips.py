"""Ordinary slips with `copy`, `compare` and `switch`, between two regions of one `quorate local`."""

import io
import json
import os
import subprocess
import sys
import time
from unittest import mock

import pytest

from cli.client import exports
from cli.client.endpoints import Refused
from cli.client.pacing import Pace
from cli.copying.comparing import comparison
from cli.copying.following.replicator import Replicator
from cli.main import main
from tests.cluster.harness import ROOT
from tests.local.backups.test_copy_command import (  # noqa: F401 - two are fixtures
    DEFINITION,
    apply,
    change,
    fill,
    item_of,
    items,
    own_environment,
    server,
    write_export,
)
from tests.support.waiting import wait_until

STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
SWITCH = "switch", "--writers-stopped", "--watch=0", "--quiet-for=0", "--empty-pages=2", "--one-way"


class Sides:
    """The old side has 30 items, and the new side an empty table."""

    def __init__(self, database, capsys):
        database.reset()
        self.old, self.new = database.regions["us-east-1"], database.regions["eu-west-1"]
        self.old.create_table(TableName="orders", StreamSpecification=STREAM, **DEFINITION)
        self.new.create_table(TableName="orders", **DEFINITION)
        fill(self.old.client(), "orders", 30)
        self._capsys = capsys

    def run(self, *words, is_back=False):
        source, target = (self.new, self.old) if is_back else (self.old, self.new)
        code = main([*words, "--from", source.endpoint, "--to", target.endpoint])
        self.out, self.err = self._capsys.readouterr()
        return code

    def load(self, *words):
        """Run a follower up to the end of its load."""
        with mock.patch.object(Replicator, "_follow"):
            assert self.run("copy", "--follow", *words) == 130, self.err

    def counts(self):
        return [len(items(each.client(), "orders")) for each in (self.old, self.new)]


@pytest.fixture
def sides(server, capsys):  # noqa: F811
    return Sides(server, capsys)


def answer_on_a_terminal(monkeypatch, text):
    monkeypatch.setattr(sys, "stdin", mock.Mock(wraps=io.StringIO(text), isatty=lambda: True))
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)


def test_clients_are_not_sent_to_a_table_that_was_never_loaded(sides):
    since = int(time.time()) + 1
    wait_until(lambda: time.time() > since, 5, "the items are older")
    assert sides.run("copy", "--follow", f"--since={since}", "--overlap=0") == 1
    assert "is empty, and --since loads nothing" in sides.err
    sides.load(f"--since={since}", "--overlap=0", "--without-older-items")
    assert sides.run(*SWITCH, "--json") == 1
    assert json.loads(sides.out)["written"] == "old"
    assert "30 missing at the target" in sides.err


def test_a_plain_copy_does_not_overwrite_the_written_side(sides):
    sides.load()
    assert (sides.run(*SWITCH, "--dry-run"), "30 items compared" in sides.out) == (0, True)
    assert sides.run("copy", "--into-existing") == 1
    assert "orders is set up to follow orders" in sides.err
    assert sides.run("copy", "--into-existing", "--write-to-follower") == 0
    assert sides.run(*SWITCH) == 0
    sides.new.client().put_item(TableName="orders", Item=(newer := item_of(0) | {"n": {"N": "2"}}))
    assert sides.run("copy", "--into-existing", "--json") == 1
    assert "the written side" in json.loads(sides.out)["failure"]
    assert items(sides.new.client(), "orders")[0] == newer


def test_a_switch_waits_for_the_end_of_a_job(sides):
    sides.load()
    job = [
        "items",
        "update",
        "orders",
        "--job=j",
        "--all-items",
        "--yes",
        f"--endpoint-url={sides.old.endpoint}",
    ]
    job += ["--update-expression=ADD c :one", '--expression-attribute-values={":one": 1}']
    with mock.patch("cli.items.jobs.JobTable.finish", side_effect=KeyboardInterrupt):
        assert main(job) == 130
    assert (sides.run(*SWITCH), "the job j on orders is unfinished" in sides.err) == (1, True)
    assert main(job) == 0
    assert (sides.run(*SWITCH), "does not know the job j" in sides.out) == (0, True)
    assert {each["c"]["N"] for each in items(sides.new.client(), "orders")} == {"1"}


def test_a_repair_with_the_sides_exchanged_asks_a_person_and_refuses_a_script(sides, monkeypatch):
    repair = "compare", "--repair", "--lag=0"
    assert (sides.run(*repair, "--dry-run", is_back=True), sides.counts()) == (1, [30, 0])
    with monkeypatch.context() as patch:
        answer_on_a_terminal(patch, "\n")
        assert (sides.run(*repair, is_back=True), sides.counts()) == (1, [30, 0])
    assert (sides.run(*repair, is_back=True), sides.counts()) == (1, [30, 0])
    assert "the repair changes 30 items" in sides.err
    for consent in ("--yes", "--max-items=29"):
        assert (sides.run(*repair, consent, is_back=True), sides.counts()) == (1, [30, 0])
        assert sides.err.endswith("give --max-items 30\n")
    assert (sides.run(*repair, "--max-items=30", is_back=True), sides.counts()) == (0, [0, 0])


def test_a_copy_into_a_table_with_items_says_how_many_it_has(sides):
    fill(sides.new.client(), "orders", 7)
    assert (sides.run("copy", "--into-existing"), sides.counts()) == (0, [30, 30])
    assert "has about 7 items; those with the source's keys are overwritten" in sides.err


def test_the_consent_to_a_repair_covers_all_its_groups(sides, monkeypatch):
    monkeypatch.setattr(comparison, "GROUP_BYTES", 4000)
    repair = "compare", "--repair", "--lag=0"
    assert (sides.run(*repair, "--max-items=29", is_back=True), sides.counts()) == (1, [30, 0])
    assert "changes up to 30 items" in sides.err
    assert (sides.run(*repair, "--max-items=30", is_back=True), sides.counts()) == (0, [0, 0])


@pytest.mark.parametrize("slip", ["deletes", "overwrites", "brings back"])
def test_a_repair_without_a_terminal_changes_none_of_200_items(sides, slip):
    written, copy = sides.old.client(), sides.new.client()
    fill(written, "orders", 200)
    if slip != "deletes":
        fill(copy, "orders", 400 if slip == "brings back" else 200)
    if slip == "overwrites":
        newer = [item_of(number) | {"n": {"N": "2"}} for number in range(200)]
        for item in newer:
            written.put_item(TableName="orders", Item=item)
    before = items(written, "orders")
    assert sides.run("compare", "--repair", "--lag=0", is_back=True) == 1
    assert (len(before), items(written, "orders")) == (200, before)
    assert slip in sides.err
    assert sides.err.endswith("give --max-items 200\n")


def test_exports_that_are_applied_again_undo_no_write_of_a_client(sides, tmp_path, capsys):
    def values():
        return {each["sk"]["N"]: each["v"]["S"] for each in items(client, "orders")}

    def run(place=tmp_path):
        return apply(sides.new, place, "--unfiltered")

    client = sides.new.client()
    write_export(tmp_path, (1, 2), [change(1, "exported"), change(2, "exported")])
    assert run() == 0
    client.put_item(TableName="orders", Item=json.loads(change(1, "client's"))["NewImage"])
    client.delete_item(TableName="orders", Key=json.loads(change(2, None))["Keys"])
    assert (run(), values()) == (0, {"1": "client's"})
    assert "skips 1 export that it has got before" in capsys.readouterr().out

    after_a_gap = write_export(tmp_path, (3, 4), [change(4, "exported")])
    assert (run(after_a_gap), values()) == (1, {"1": "client's"})
    assert "no export has the changes from 2026-01-14 02:00" in capsys.readouterr().err
    write_export(tmp_path, (2, 3), [change(3, "exported")])
    assert (run(), values()) == (0, {"1": "client's", "3": "exported", "4": "exported"})
    older = write_export(tmp_path / "other", (0, 1), [change(1, "older")])
    assert (run(older), values()["1"]) == (1, "client's")

    sides.new.client().delete_table(TableName="orders")
    client.get_waiter("table_not_exists").wait(
        TableName="orders", WaiterConfig={"Delay": 0.05, "MaxAttempts": 600}
    )
    sides.new.create_table(TableName="orders", **DEFINITION)
    assert (run(), len(values())) == (0, 4)


def test_exports_are_not_applied_to_the_exported_table(sides, tmp_path, capsys):
    table = sides.old.client().describe_table(TableName="orders")["Table"]
    summary = write_export(tmp_path, (1, 2), [change(1, "older")]) / "manifest-summary.json"
    summary.with_suffix(".md5").unlink()
    summary.write_text(json.dumps(json.loads(summary.read_text()) | {"tableId": table["TableId"]}))
    assert [apply(each, tmp_path, "--unfiltered") for each in (sides.old, sides.new)] == [1, 0]
    assert ("the exported table itself" in capsys.readouterr().err, sides.counts()) == (
        True,
        [30, 1],
    )


def test_a_stored_note_of_exports_is_read_and_a_newer_one_is_refused(sides, tmp_path, capsys):
    name = write_export(tmp_path, (1, 2), [change(1, "exported")]).name
    assert apply(sides.new, tmp_path, "--unfiltered", "--dry-run") == 0
    client, key = sides.new.client(), {"target_table": {"S": "orders:exports"}}
    assert client.list_tables()["TableNames"] == ["orders"]
    sides.new.create_table(
        TableName="quorate-copy-state",
        KeySchema=[{"AttributeName": "target_table", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "target_table", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    table = client.describe_table(TableName="orders")["Table"]
    target = {"url": "", "name": "orders", "arn": table["TableArn"], "table_id": table["TableId"]}
    applied = {"export_ids": [name], "until": "2026-01-14T02:00:00Z", "refused": 2}
    note = {
        "target": target | {"created_at": int(table["CreationDateTime"].timestamp())},
        "sources": {"arn:aws:dynamodb:us-east-1:123456789012:table/orders": applied},
    }
    for version, code, text in ((1, 4, "refused 2 changes before"), (2, 1, "has version 2")):
        row = key | {"note": {"S": json.dumps(note | {"version": version})}}
        client.put_item(TableName="quorate-copy-state", Item=row)
        assert (apply(sides.new, tmp_path, "--unfiltered"), items(client, "orders")) == (code, [])
        assert text in capsys.readouterr().err


@pytest.mark.parametrize("reason", ["is not finished", "has a filter"])
def test_an_export_that_may_lack_changes_shows_in_the_exit_code(sides, tmp_path, capsys, reason):
    write_export(tmp_path, (1, 2), [change(1, "first")])
    summary = write_export(tmp_path, (2, 3), [change(1, "second")]) / "manifest-summary.json"
    summary.with_suffix(".md5").unlink()
    summary.write_text(json.dumps(json.loads(summary.read_text()) | {"hasFilter": True}))
    if reason == "is not finished":
        summary.unlink()
    assert apply(sides.new, tmp_path, "--unfiltered") == 4
    assert reason in capsys.readouterr().err


def test_unfiltered_does_not_overrule_a_manifest_that_tells_of_a_filter(sides, tmp_path):
    client, whole = sides.new.client(), item_of(1) | {"pk": {"S": "a"}}
    client.put_item(TableName="orders", Item=whole)
    summary = write_export(tmp_path, (1, 2), [change(1, "new")]) / "manifest-summary.json"
    summary.with_suffix(".md5").unlink()
    summary.write_text(json.dumps(json.loads(summary.read_text()) | {"hasFilter": True}))
    assert (apply(sides.new, tmp_path, "--unfiltered"), items(client, "orders")) == (1, [whole])


def test_a_time_without_a_zone_is_refused_where_the_zone_is_not_utc(sides, monkeypatch, request):
    request.addfinalizer(time.tzset)
    answer_on_a_terminal(monkeypatch, "yes\n")
    with mock.patch.dict(os.environ, TZ="EAST-2"):
        time.tzset()
        assert sides.run("copy", "--follow", "--since=2026-12-24T18:00") == 1
    assert "Add Z for UTC, or +0200 for this machine's zone" in sides.err
    assert sides.new.client().list_tables()["TableNames"] == ["orders"]


def test_a_plain_copy_has_a_preview_and_keeps_to_its_read_units(sides, monkeypatch):
    assert (sides.run("copy", "--into-existing", "--dry-run"), sides.counts()) == (0, [30, 0])
    for number in range(10):
        sides.old.client().put_item(
            TableName="orders", Item=item_of(number) | {"t": {"S": "x" * 40_960}}
        )
    moments, began_at = [], time.monotonic()
    monkeypatch.setattr(Pace, "_wait_until", lambda _, moment: moments.append(moment))
    assert sides.run("copy", "--into-existing", "--read-units=1", "--json") == 0
    assert json.loads(sides.out)["tables"][0]["written"] == 30
    assert max(moments) - began_at >= 100


def test_an_export_with_a_projection_strips_no_item(sides, tmp_path, monkeypatch, capsys):
    client, whole = sides.new.client(), item_of(1) | {"pk": {"S": "a"}}
    client.put_item(TableName="orders", Item=whole)
    write_export(tmp_path, (1, 2), [change(1, "new")])
    assert (apply(sides.new, tmp_path), items(client, "orders")) == (1, [whole])
    assert "removes g, l, m, n from items of orders" in capsys.readouterr().err

    monkeypatch.setattr(exports, "filter_of", lambda *_: {"ProjectionExpression": "pk, sk, v"})
    assert (apply(sides.new, tmp_path), items(client, "orders")) == (1, [whole])
    assert "has the projection 'pk, sk, v'" in capsys.readouterr().err
    client.put_item(TableName="orders", Item=json.loads(change(1, "old"))["NewImage"])
    assert (apply(sides.new, tmp_path), items(client, "orders")[0]["v"]) == (4, {"S": "new"})
    assert "has a filter" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("old_image", "code", "warns"), [("projected", 1, True), ("whole", 4, False), (None, 1, True)]
)
def test_old_images_tell_a_projection_from_a_removal(
    sides, tmp_path, capsys, old_image, code, warns
):
    client, changes = sides.new.client(), [json.loads(change(n, "new")) for n in range(150)]
    last = changes[-1]
    last["NewImage"] |= {"m": {"M": {}}}
    whole = last["NewImage"] | {"m": {"M": {"inner": {"N": "1"}}}}
    if old_image:
        last["OldImage"] = whole if old_image == "whole" else last["NewImage"]
    client.put_item(TableName="orders", Item=whole)
    write_export(tmp_path, (1, 2), list(map(json.dumps, changes)))
    assert (apply(sides.new, tmp_path), "removes m.inner" in capsys.readouterr().err) == (
        code,
        warns,
    )
    if code == 1:
        assert items(client, "orders") == [whole]
        assert (
            main(["copy", f"--from-export={tmp_path}", "--to", sides.new.endpoint, "--unfiltered"])
            == 0
        )
    assert len(items(client, "orders")) == 150


@pytest.mark.parametrize(("suspects_max", "code"), [(1, 4), (0, 1)])
def test_exports_can_be_applied_again_after_a_later_one_has_added_an_attribute(
    sides, tmp_path, monkeypatch, suspects_max, code
):
    monkeypatch.setattr("cli.copying.projections.SUSPECTS_MAX", suspects_max)
    write_export(tmp_path, (1, 2), [change(1, "first")])
    write_export(tmp_path, (2, 3), [change(1, "second").replace('"v"', '"w"')])
    assert [apply(sides.new, tmp_path, *words) for words in ((), ("--forget",), ())] == [4, 0, code]


@pytest.mark.parametrize("first", ["keeps it", "removes it", "is projected too"])
def test_only_an_export_that_shows_an_attribute_may_remove_it(sides, tmp_path, first):
    client, earlier = sides.new.client(), json.loads(change(1, "first"))
    whole = earlier["NewImage"] | {"w": {"N": "1"}}
    earlier |= {"keeps it": {"NewImage": whole}, "removes it": {"OldImage": whole}}.get(first, {})
    client.put_item(TableName="orders", Item=whole)
    write_export(tmp_path, (1, 2), [json.dumps(earlier)])
    write_export(tmp_path, (2, 3), [change(1, "second")])
    code = apply(sides.new, tmp_path)
    assert (code, items(client, "orders") == [whole]) == (
        (4, False) if first == "removes it" else (1, True)
    )


def test_an_export_that_cannot_be_checked_is_refused(sides, tmp_path, capsys):
    write_export(tmp_path, (1, 2), [change(1, "new")])
    denial = Refused(sides.new.endpoint, "BatchGetItem", "AccessDeniedException", "no", b"")
    with mock.patch("cli.copying.increments.Table.get", side_effect=denial):
        assert (apply(sides.new, tmp_path), items(sides.new.client(), "orders")) == (1, [])
    assert "give --unfiltered" in capsys.readouterr().err


@pytest.mark.parametrize("encoding", ["", "ascii"])
def test_any_key_can_be_typed_and_printed_in_an_ascii_locale(sides, encoding):
    name = "ü\N{GRINNING FACE}"
    sides.new.client().put_item(TableName="orders", Item=item_of(1) | {"pk": {"S": name}})
    command = [sys.executable, "-m", "quorate", "items", "delete", "orders", "--job=j"]
    command += [f"--endpoint-url={sides.new.endpoint}", "--filter-expression=pk = :k"]
    command += [f'--expression-attribute-values={{":k": "{name}"}}']
    locale = {"LC_ALL": "C", "PYTHONIOENCODING": encoding}
    ran = subprocess.run(
        command, cwd=ROOT, env=os.environ | locale, capture_output=True, check=False
    )
    assert ran.returncode == 3, ran
    assert json.dumps(name, ensure_ascii=bool(encoding)).encode() in ran.stdout
