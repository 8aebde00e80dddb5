"""`--skip-refused` on the way back, as processes. The old table has an index that an item does not fit."""

from contextlib import ExitStack, closing

from quorate.testing import local
from tests.cluster.moving.commands import Command
from tests.conformance.tables import create_request
from tests.local.moving.test_capacity import ON_DEMAND

KEY = '{"pk":{"S":"odd"}}'


def test_a_skipped_key_shows_in_each_command_until_its_item_is_deleted():
    with ExitStack() as stack:
        old, new = stack.enter_context(local()), stack.enter_context(local())
        old.client().create_table(TableName="orders", **ON_DEMAND)
        new.client().create_table(**create_request("orders", "S"))
        forth = "--from", old.endpoint, "--to", new.endpoint, "orders"
        back = "--from", new.endpoint, "--to", old.endpoint, "orders"
        switch = "switch", "--writers-stopped", "--watch=0", "--quiet-for=0", "--leave-out=indexes"

        def start(*words):
            return stack.enter_context(closing(Command(list(words))))

        def exit_code_after(run, text):
            run.await_text(text)
            run.process.terminate()
            run.await_text(f"has skipped 1 item: {KEY}")
            return run.exit_code()

        start("copy", "--follow", "--enable-stream", *forth).await_text("ready for the switch")
        (run := start(*switch, "--skip-refused", *forth)).await_text("ready for the switch")
        new.client().put_item(TableName="orders", Item={"pk": {"S": "odd"}, "g": {"N": "1"}})
        assert exit_code_after(run, "1 item SKIPPED") == 3
        follower = start("copy", "--follow", "--skip-refused", *back)
        for words in (("compare",), ("compare", "--sample=1"), (*switch, "--dry-run")):
            follower.await_text("1 item SKIPPED")
            (run := start(*words, *back)).await_text(KEY)
            assert run.exit_code() == 1
        assert exit_code_after(follower, "1 item SKIPPED") == 4
        new.client().delete_item(TableName="orders", Key={"pk": {"S": "odd"}})
        assert start(*switch, "--no-follow", *back).exit_code() == 0
