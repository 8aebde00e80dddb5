"""The commands of docs/run/moving.md between two real clusters, under load and through splits."""

import re
import shlex
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from tests.cluster.harness import ROOT, running_cluster, split_partitions
from tests.cluster.moving.commands import PATIENCE_S, Command
from tests.cluster.moving.writers import EXPIRY, Writers
from tests.conformance.tables import create_request
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timed

RATE = 500
PAUSE_S_MAX = 10.0


def commands_of_the_page(aws: str, quorate: str) -> list[list[str]]:
    steps = (ROOT / "docs/run/moving.md").read_text().partition("\n## ")[0]
    urls = {"aws": aws, "$QUORATE": quorate}
    return [
        [urls.get(word, word) for word in shlex.split(line)]
        for line in re.findall(r"^ *quorate (.*)", steps, re.MULTILINE)
    ]


def items_at(client) -> dict[str, dict]:
    pages = client.get_paginator("scan").paginate(TableName="orders", ConsistentRead=True)
    return {item["pk"]["S"]: item for page in pages for item in page["Items"]}


def test_in_switch_write_and_switch_back(tmp_path):
    with ExitStack() as stack:
        old, new = (stack.enter_context(running_cluster(tmp_path / name)) for name in "ab")
        clients = [stack.enter_context(closing(each.client())) for each in (old, new)]
        clients[0].create_table(**create_request("orders", "S"), DeletionProtectionEnabled=True)
        clients[0].get_waiter("table_exists").wait(TableName="orders", WaiterConfig={"Delay": 0.2})
        expiry = {"Enabled": True, "AttributeName": EXPIRY}
        clients[0].update_time_to_live(TableName="orders", TimeToLiveSpecification=expiry)
        plan, follow, compare, switch, switch_back = commands_of_the_page(old.http, new.http)
        splitter = stack.enter_context(ThreadPoolExecutor(2))
        writers = stack.enter_context(Writers(old.http, "orders", RATE))

        def start(words: list[str]) -> Command:
            return stack.enter_context(closing(Command(words)))

        def split_both() -> list:
            return [splitter.submit(split_partitions, each, "orders") for each in (old, new)]

        def guided(words: list[str], to: str) -> Command:
            """Do as the switch says, while both sides split."""
            command = start([*words, "--watch", "1"])
            command.await_text("Waiting for the followers")
            splits = split_both()
            command.await_text("STOP THE WRITERS")
            writers.stop()
            command.answer("")
            command.await_text(f"SWITCHED: move the clients to {to}")
            writers.move(to)
            command.await_text("ready for the switch")
            assert all(each.result() for each in splits)
            return command

        assert start(plan).exit_code() == 0
        follower = start(follow)
        follower.await_text("ready for the switch")
        # Keys that are written all the time may stay undecided, but none may differ.
        assert start(compare).exit_code() in (0, 3)

        there = guided(switch, new.http)
        assert follower.exit_code() == 0
        assert clients[1].describe_table(TableName="orders")["Table"]["DeletionProtectionEnabled"]

        back = guided(switch_back, old.http)
        assert there.exit_code() == 0

        writers.stop()
        assert writers.failures == []
        lasting = {key: item for key, item in writers.items.items() if EXPIRY not in item}
        for client in clients:
            wait_until(lambda c=client: items_at(c) == lasting, PATIENCE_S, "all has arrived", 0.5)
        back.process.send_signal(signal.SIGTERM)
        assert back.exit_code() == 130

    pauses = " and ".join(f"{each:.1f} s" for each in writers.pauses_s)
    print(f"\n{writers.rate:.0f} writes a second, paused for {pauses}: {dict(writers.done)}")
    assert writers.done["found expired"] > 0
    assert len(writers.pauses_s) == 2
    assert max(writers.pauses_s) < PAUSE_S_MAX
    assert writers.rate > 0.8 * RATE, "the load was too light to show anything"
