"""The manual's procedure for falling back, by real commands, while a `quorate local` is down and afterwards."""

import re
import shlex
import signal
from contextlib import ExitStack, closing

from quorate.testing import local
from tests.cluster.harness import ROOT
from tests.cluster.moving.commands import PATIENCE_S, Command
from tests.conformance.tables import create_request
from tests.support.ports import free_ports
from tests.support.waiting import wait_until

KEY = {"pk": {"S": "cart"}}


def commands_of_the_page(aws, quorate):
    """Return the commands of the page's first steps, and those of the procedure."""
    start, *sections = (ROOT / "docs/run/moving.md").read_text().split("\n## ")
    (procedure,) = (each for each in sections if each.startswith("Fall back"))
    urls = {"aws": aws, "$QUORATE": quorate}
    return [
        [
            [urls.get(word, word) for word in shlex.split(line)]
            for line in re.findall(r"^ *quorate (.*)", text, re.MULTILINE)
        ]
        for text in (start, procedure)
    ]


def test_the_clients_fall_back_find_what_was_lost_and_move_again(tmp_path):
    (port,) = free_ports(1)
    flags = f"--http-port={port}", f"--data-dir={tmp_path}"
    with ExitStack() as stack, ExitStack() as running:
        old, new = stack.enter_context(local()), running.enter_context(local(*flags))
        old.client().create_table(**create_request("orders", "S"))
        first_steps, procedure = commands_of_the_page(old.endpoint, new.endpoint)
        _, follow, _, switch, switch_back = first_steps
        fall_back, name_lost, forget = procedure

        def start(words, *more):
            return stack.enter_context(closing(Command([*words, *more])))

        def confirmed(words, *more):
            (command := start(words, *more)).await_text("STOP THE WRITERS")
            command.answer("")
            return command

        def move_in():
            start(follow).await_text("ready for the switch")
            (command := confirmed(switch, "--watch=0")).await_text("ready for the switch")
            return command

        def put(side, value):
            side.client().put_item(TableName="orders", Item=KEY | {"v": {"S": value}})

        def value_at(side):
            item = side.client().get_item(TableName="orders", Key=KEY, ConsistentRead=True)
            return item.get("Item", {}).get("v", {}).get("S")

        way_back = move_in()
        put(new, "arrived")
        wait_until(lambda: value_at(old) == "arrived", PATIENCE_S, "followed back")
        way_back.process.send_signal(signal.SIGSTOP)
        put(new, "older")
        running.close()
        way_back.process.send_signal(signal.SIGCONT)

        run = start(switch_back)
        assert run.exit_code() == 4
        run.await_text("--abandon-changes goes back without it")
        assert start(fall_back, "--dry-run").exit_code() == 0
        assert way_back.process.poll() is None
        run = confirmed(fall_back)
        assert run.exit_code() == 0
        run.await_text(f"SWITCHED: move the clients to {old.endpoint}")
        run.await_text("may lack what was written at")
        assert way_back.exit_code() == 3
        put(old, "newer")

        new = running.enter_context(local(*flags))
        # As a supervisor would start them again.
        for words in (switch, ["copy", "--follow", *switch_back[1:]]):
            run = start(words)
            assert run.exit_code() == 1
            run.await_text("the clients have fallen back")
        run = start(name_lost)
        assert run.exit_code() == 3
        assert '  {"pk":{"S":"cart"}}\n' in run.lines
        assert (value_at(old), value_at(new)) == ("newer", "older")

        assert start(forget).exit_code() == 0
        new.client().delete_table(TableName="orders")
        move_in()
        assert value_at(new) == "newer"
        put(new, "newest")
        wait_until(lambda: value_at(old) == "newest", PATIENCE_S, "followed back again")
