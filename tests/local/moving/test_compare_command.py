"""`quorate compare` between two regions of one `quorate local`."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from cli.client import endpoints
from cli.copying.comparing.repairing import MARK
from cli.main import main
from quorate.testing import Database, local
from tests.cluster.harness import ROOT
from tests.local.backups.test_copy_command import DEFINITION, fill, item_of, items
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def server() -> Iterator[Database]:
    with local("--regions=us-east-1,eu-west-1") as database:
        yield database


@pytest.fixture(autouse=True)
def own_environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in [name for name in os.environ if name.startswith(("AWS_", "QUORATE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setattr(endpoints, "FIRST_PAUSE_S", 0.001)


@pytest.fixture
def sides(server: Database) -> list[Database]:
    server.reset()
    both = [server.regions["us-east-1"], server.regions["eu-west-1"]]
    for each in both:
        each.create_table(TableName="orders", **DEFINITION)
        fill(each.client(), "orders", 60)
    return both


def compare(sides, *words: str) -> int:
    return main(["compare", "--from", sides[0].endpoint, "--to", sides[1].endpoint, *words])


def key_of(number: int) -> dict:
    return {name: item_of(number)[name] for name in ("pk", "sk")}


def plant(sides) -> None:
    target = sides[1].client()
    target.delete_item(TableName="orders", Key=key_of(1))
    digit = {"n": {"N": "0.12345678901234567890123456789012345679"}}
    target.put_item(TableName="orders", Item=item_of(2) | digit)
    target.put_item(TableName="orders", Item=item_of(83))


def test_differences_are_named_and_repaired_through_throttling_and_lost_answers(sides, capsys):
    assert compare(sides) == 0
    assert capsys.readouterr().out == "orders: equal: 60 items compared\n"
    plant(sides)
    assert compare(sides, "--lag", "0") == 1
    assert capsys.readouterr().out.splitlines() == [
        'orders: {"pk":{"S":"ü/1"},"sk":{"N":"1"}} is missing at the target',
        'orders: {"pk":{"S":"ü/2"},"sk":{"N":"2"}} differs in "n"',
        'orders: {"pk":{"S":"ü/3"},"sk":{"N":"83"}} is only at the target',
        "orders: DIFFERENT: 61 items compared, 1 missing at the target, 1 only at the target, 1 with other content",
    ]
    faults = [
        sides[0].faults.throttle(operation="Scan", times=3),
        sides[0].faults.unprocessed(1, operation="BatchGetItem", times=2),
        sides[1].faults.disconnect(operation="UpdateItem", after=True, times=2),
        sides[1].faults.error(operation="PutItem", after=True, times=1),
    ]
    assert compare(sides, "--lag", "0", "--repair", "--max-items=100") == 0
    assert all(fault.hits for fault in faults)
    assert capsys.readouterr().out.endswith("orders: equal: 61 items compared, 3 repaired\n")
    assert items(sides[1].client(), "orders") == items(sides[0].client(), "orders")


def test_json_has_every_table_and_the_worst_verdict(sides, capsys):
    plant(sides)
    sides[1].create_table(TableName="moved", **DEFINITION)
    fill(sides[1].client(), "moved", 60)
    assert compare(sides, "orders=moved", "orders", "--json", "--lag=0") == 1
    document = json.loads(capsys.readouterr().out)
    moved, orders = document["tables"]
    assert (document["verdict"], moved["verdict"], moved["target"]) == (
        "different",
        "equal",
        "moved",
    )
    assert (orders["compared"], orders["counts"]["extra"]) == (61, 1)
    assert orders["findings"][1] == {
        "key": key_of(2),
        "kind": "differs",
        "attributes": ["n"],
        "more_attributes": False,
        "repaired": False,
        "refusal": None,
    }


def test_keys_and_names_cannot_control_the_terminal_or_fill_it(sides, capsys):
    odd = item_of(1) | {"pk": {"S": "\x1b[2J\x9b\u202e\n"}}
    sides[0].client().put_item(TableName="orders", Item=odd)
    names = {f"\x07{number}" + "x" * 5000: {"NULL": True} for number in range(20)}
    sides[1].client().put_item(TableName="orders", Item=odd | names)
    assert compare(sides, "--lag=0") == 1
    line, _ = capsys.readouterr().out.splitlines()
    assert line.isprintable()
    assert r'"\u001b[2J\u009b\u202e\n"' in line
    assert line.endswith(" and more")
    assert len(line) < 4000


def test_what_cannot_be_compared_has_an_exit_code_of_its_own(sides, capsys):
    sides[1].create_table(TableName="other")
    for words, text in (
        (("orders", "typo"), "there is no table typo"),
        (("orders=other",), "has the keys"),
        (("orders", "orders", "--repair"), "repaired from two"),
        (("\udcff\x1b",), "no name of a table"),
    ):
        assert compare(sides, *words) == 3
        out, err = capsys.readouterr()
        assert not out
        assert text in err
    assert not len(sides[0].requests().where(operation="Scan"))


def test_a_scan_that_fails_is_not_called_equal(sides, capsys, monkeypatch):
    monkeypatch.setattr(endpoints, "RETRY_TIMEOUT_S", 0.01)
    sides[1].faults.error(operation="Scan", skip=3)
    assert compare(sides, "--json") == 3
    document = json.loads(capsys.readouterr().out)
    assert "InternalServerError" in document["failure"]
    assert (document["verdict"], document["tables"][0]["complete"]) == ("undecided", False)


def test_a_sample_says_what_it_proves(sides, capsys):
    assert compare(sides, "--sample", "10", "--rate", "1000") == 4
    assert "a sample proves nothing about the other items" in capsys.readouterr().out


def test_replicas_of_a_global_table_are_compared_but_not_repaired(sides, capsys):
    sides[0].create_table(TableName="shared")
    replica = [{"Create": {"RegionName": "eu-west-1"}}]
    sides[0].client().update_table(TableName="shared", ReplicaUpdates=replica)
    sides[1].client().get_waiter("table_exists").wait(
        TableName="shared", WaiterConfig={"Delay": 0.05, "MaxAttempts": 1200}
    )
    assert compare(sides, "shared") == 0
    assert compare(sides, "shared", "--repair") == 3
    assert "replicas of one global table" in capsys.readouterr().err


def test_a_repair_that_is_terminated_leaves_no_mark(sides):
    fill(sides[0].client(), "orders", 400)
    sides[1].faults.delay(0.2, operation="PutItem")
    command = [sys.executable, "-m", "admin", "compare", "--repair", "--max-items=340", "--lag=0"]
    command += ["--from", sides[0].endpoint, "--to", sides[1].endpoint]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as process:
        wait_until(lambda: len(sides[1].requests().where(operation="UpdateItem")), 60, "a mark")
        process.terminate()
        assert "not compared to the end" in process.communicate(timeout=60)[0]
    assert process.returncode == 130
    repaired = sides[1].client().scan(TableName="orders", ConsistentRead=True)["Items"]
    assert len(repaired) > 60
    assert not [each for each in repaired if MARK in each]
