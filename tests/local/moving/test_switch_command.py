"""`quorate switch` as a process between two `quorate local`: its prompt, signals, shell commands and exit codes."""

import shlex
import signal
from contextlib import ExitStack, closing

import pytest

from cli.main import main
from quorate.testing import local
from tests.cluster.moving.commands import PATIENCE_S, Command
from tests.conformance.tables import create_request
from tests.support.waiting import wait_until


def test_a_switch_that_goes_wrong_in_each_way_and_is_run_again(tmp_path):
    log = tmp_path / "log"
    log.touch()

    def noting(word, code=0):
        return f"echo {word} >> {shlex.quote(str(log))}; exit {code}"

    with ExitStack() as stack:
        old, new = stack.enter_context(local()), stack.enter_context(local())
        old.client().create_table(**create_request("orders", "S"))
        sides = ["--from", old.endpoint, "--to", new.endpoint, "orders=copied"]

        def start(*words):
            return stack.enter_context(closing(Command(list(words))))

        def switch(*flags):
            resume = ("--resume-writers", noting("resume"))
            return start("switch", *sides, "--watch", "0", "--quiet-for", "0", *resume, *flags)

        follower = start("copy", "--follow", "--enable-stream", "--lease", "2", *sides)
        follower.await_text("ready for the switch")

        for give_up in (lambda it: it.answer("no"), lambda it: it.process.terminate()):
            (run := switch()).await_text("STOP THE WRITERS")
            give_up(run)
            assert run.exit_code() == 1
            assert f"NOT SWITCHED: write only at {old.endpoint}.\n" in run.lines
        assert switch("--stop-writers", noting("stop", 7)).exit_code() == 1
        assert log.read_text().split() == ["resume", "resume", "stop", "resume"]
        log.write_text("")

        (waiting := switch()).await_text("STOP THE WRITERS")
        run = switch("--writers-stopped")
        assert run.exit_code() == 4
        run.await_text("another run of quorate switch is at work")
        waiting.process.kill()

        item = {"pk": {"S": "last"}}
        old.client().put_item(TableName="orders", Item=item)
        run = switch("--stop-writers", noting("stop"), "--move-clients", noting("move", 7))
        assert (run.exit_code(), follower.exit_code()) == (3, 0)
        run.await_text("the command of --move-clients has failed with exit code 7")
        assert new.client().scan(TableName="copied")["Items"] == [item]
        new.client().delete_item(TableName="copied", Key=item)

        run = switch("--move-clients", noting("move"), "--no-follow")
        assert run.exit_code() == 0
        assert log.read_text().split() == ["stop", "move", "move"]
        back = start(*shlex.split(run.lines[-1].partition("until you run: quorate ")[2]))
        wait_until(
            lambda: not old.client().scan(TableName="orders")["Items"], PATIENCE_S, "followed back"
        )
        back.process.send_signal(signal.SIGINT)
        assert back.exit_code() == 130

        (run := switch("--empty-pages=2")).await_text("SWITCHED already")
        run.await_text("ready for the switch")
        old.client().put_item(TableName="orders", Item={"pk": {"S": "forgotten"}})
        assert run.exit_code() == 3
        run.await_text('Their keys include {"pk":{"S":"forgotten"}}')

        words = (
            "copy",
            "--follow",
            "--empty-pages=2",
            "--from",
            new.endpoint,
            "--to",
            old.endpoint,
            "copied=orders",
        )
        assert start(*words).exit_code() == 1
        start(*words, "--ignore-late-writes").await_text("ready for the switch")


@pytest.mark.parametrize(
    "flags",
    [
        "--writers-stopped --stop-writers true",
        "--one-way --no-follow",
        "--no-follow --metrics 9000",
        "--timeout 5 --quiet-for 5",
        "--timeout nan",
        "--abandon-changes",
    ],
)
def test_flags_that_contradict_each_other_are_refused(flags):
    sides = "--from old --to new"
    with pytest.raises(SystemExit, match="2"):
        main(f"switch {sides} {flags}".split())
