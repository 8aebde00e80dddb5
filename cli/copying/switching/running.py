"""Runs `quorate switch`: the procedure, the last word on which side is written, and then the way back."""

import argparse
import json
import shlex
import threading
import traceback
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import Final, TextIO

from cli.base.escaping import printable
from cli.base.failures import EXIT_INCOMPLETE, CommandFailed, Stopped
from cli.base.messages import tell
from cli.base.signals import interruptible
from cli.client.choosing import announce_writes, open_side, open_sides
from cli.client.endpoints import Endpoint
from cli.client.tables import name_pairs
from cli.copying.following import options as following
from cli.copying.following.running import follow
from cli.copying.following.starting import answering_sides
from cli.copying.protections import PAUSE
from cli.copying.switching.clients import Clients
from cli.copying.switching.fallback import Fallback
from cli.copying.switching.journal import Written
from cli.copying.switching.options import Options
from cli.copying.switching.pairs import is_followed_back
from cli.copying.switching.procedure import Switch
from cli.copying.switching.stray_writes import StrayWrites
from cli.copying.switching.time_to_live import keep_trying

EXIT_NOT_SWITCHED: Final = 1
EXIT_UNFINISHED: Final = 3
EXIT_UNKNOWN: Final = 4
_STDERR: Final = 2
_UNKNOWN: Final = (
    "NOT KNOWN: this run cannot tell which side may be written. Start no writers that a switch has stopped,"
    " and move no clients, until another run says which."
)


def run_switch(
    flags: argparse.Namespace,
    environment: Mapping[str, str],
    answers: TextIO,
    out: TextIO,
    err: TextIO,
) -> int:
    """Do what the flags say, and return the exit code."""
    failures: list[str] = []

    def complain(text: str) -> None:
        failures.append(text)
        tell(err, text)

    code, written = _run(flags, environment, answers, err if flags.json else out, err, complain)
    if flags.json:
        print(
            json.dumps({"written": written.name.lower(), "failure": "; ".join(failures) or None}),
            file=out,
        )
    return code


def _run(
    flags: argparse.Namespace,
    environment: Mapping[str, str],
    answers: TextIO,
    out: TextIO,
    err: TextIO,
    complain: Callable[[str], None],
) -> tuple[int, Written]:
    say = partial(_print, out)
    clients = Clients(
        stop_writers=flags.stop_writers,
        resume_writers=flags.resume_writers,
        move_clients=flags.move_clients,
        are_stopped=flags.writers_stopped,
        answers=answers,
        environment=environment,
        say=say,
        output=_STDERR if flags.json else None,
    )
    options = Options(
        timeout_s=flags.timeout,
        quiet_s=flags.quiet_for,
        watch_s=flags.watch,
        compares_all=flags.compare_all,
        compares_sample=flags.compare_first == "sample",
        ignores_unanswered=flags.ignore_unanswered,
        is_one_way=flags.one_way,
        replicator=following.Options(
            parallel=flags.parallel,
            empty_pages=flags.empty_pages,
            leave_out=tuple(flags.leave_out),
            ignore_late_writes=flags.ignore_late_writes,
            skip_refused=flags.skip_refused,
        ),
    )
    with ExitStack() as stack:
        try:
            if flags.abandon_changes:
                return _without_old_side(flags, environment, options, clients, err, complain)
            # Only a run that has nothing left to do but follow back waits for a side. No writers wait for that one.
            follows = not (flags.dry_run or flags.no_follow)
            with interruptible():
                old, new = stack.enter_context(
                    answering_sides(
                        partial(open_sides, flags, environment, err),
                        flags.tables,
                        partial(tell, err),
                        lambda sides: follows and is_followed_back(*sides, flags.tables),
                    )
                )
            names = _names(old, flags.tables)
            if not flags.dry_run:
                for side in (new,) if flags.one_way else (new, old):
                    announce_writes(side, flags, err)
        except (CommandFailed, KeyboardInterrupt) as error:
            complain(str(error) or "interrupted")
            say(_UNKNOWN)
            return EXIT_UNKNOWN, Written.UNKNOWN
        procedure = Switch(old, new, names, options, clients)
        with interruptible():
            if flags.dry_run:
                return _preview(procedure, complain), procedure.written
            code = switch(procedure, old, new, clients, complain)
        if code:
            return code, procedure.written
        back = [(there, here) for here, there in names]
        if flags.no_follow or not procedure.has_way_back:
            if procedure.has_way_back:
                say(f"{old.url} falls behind until you run: {_follow_command(flags, back)}")
            with interruptible():
                is_done = finish_time_to_live(procedure, new, say, complain)
            return 0 if is_done else EXIT_UNFINISHED, Written.NEW
        say(f"Following back into {old.url}. The same command resumes that after a stop.")
        with ThreadPoolExecutor(1) as pool:
            finishing = pool.submit(finish_time_to_live, procedure, new, say, complain)
            try:
                code = follow(
                    new,
                    old,
                    back,
                    options.replicator,
                    out,
                    complain,
                    environment,
                    flags.metrics,
                    watch=partial(StrayWrites, gates=[]),
                )
            finally:
                new.stop.set()
        # After a switch back, which alone gives 0, the new side's time to live no longer matters.
        finishing.result()
        return EXIT_UNFINISHED if code in (1, EXIT_INCOMPLETE) else code, Written.NEW


def _without_old_side(
    flags: argparse.Namespace,
    environment: Mapping[str, str],
    options: Options,
    clients: Clients,
    err: TextIO,
    complain: Callable[[str], None],
) -> tuple[int, Written]:
    """Fall back. The old side is not even opened, since asking for its region or its key could hang."""
    with open_side("to", flags, environment, threading.Event(), err) as new, interruptible():
        names = _names(new, flags.tables)  # which are given, so it lists none
        procedure = Fallback(flags.source, new, names, options, clients)
        if flags.dry_run:
            return _preview(procedure, complain), procedure.written
        announce_writes(new, flags, err)
        return fall_back(procedure, flags.source, new, clients, complain), procedure.written


def fall_back(
    procedure: Fallback,
    old_place: str,
    new: Endpoint,
    clients: Clients,
    complain: Callable[[str], None],
) -> int:
    """Run a fallback, say which side may be written, and return the exit code."""
    try:
        procedure.run()
    except CommandFailed as error:
        complain(str(error))
    except (KeyboardInterrupt, Stopped):
        complain("interrupted")
    else:
        clients.say(f"DONE: write only at {new.url}.")
        return 0
    code = _tell_failure(procedure.written, old_place, new.url, clients)
    if procedure.written is Written.OLD:
        _resume(clients, complain)
    return code


def finish_time_to_live(
    procedure: Switch, new: Endpoint, say: Callable[[str], None], complain: Callable[[str], None]
) -> bool:
    """Turn on each time to live that a switch has left waiting, and return whether none is left."""
    if not (pairs := procedure.awaiting):
        return True
    try:
        keep_trying(new, pairs, say)
    except CommandFailed as error:
        complain(f"time to live is still off, and the same command tries again: {error}")
    except (KeyboardInterrupt, Stopped):
        say(
            f"Time to live is still off at {new.url}. If you stay there, run the same command again."
        )
    else:
        say("DONE: time to live is on.")
        return True
    return False


def _preview(procedure: Switch | Fallback, complain: Callable[[str], None]) -> int:
    try:
        procedure.preview()
    except (CommandFailed, KeyboardInterrupt) as error:
        complain(str(error) or "interrupted")
        return EXIT_NOT_SWITCHED
    return 0


def switch(
    procedure: Switch,
    old: Endpoint,
    new: Endpoint,
    clients: Clients,
    complain: Callable[[str], None],
) -> int:
    """Run a switch up to the way back, say which side may be written, and return the exit code."""
    with closing(procedure):
        try:
            if not procedure.run():
                if names := ", ".join(pair.new_name for pair in procedure.awaiting):
                    clients.say(f"SWITCHED: write only at {new.url}.")
                    clients.say(
                        f"Nothing expires yet in {names}: {PAUSE}. This command keeps trying."
                    )
                else:
                    clients.say(f"DONE: write only at {new.url}.")
                return 0
        except CommandFailed as error:
            complain(str(error))
        except (KeyboardInterrupt, Stopped):
            complain("interrupted")
        except Exception:  # noqa: BLE001 - a bug must not leave the writers stopped without a word
            for line in traceback.format_exc().splitlines():
                complain(line)
        with suppress(KeyboardInterrupt):  # a second one leaves it unknown
            procedure.give_up()
        code = _tell_failure(procedure.written, old.url, new.url, clients)
        if procedure.written is Written.OLD:
            _go_on_as_before(procedure, clients, complain)
        return code


def _tell_failure(written: Written, old_url: str, new_url: str, clients: Clients) -> int:
    """Say which side may be written after a failure, and return the exit code."""
    if written is Written.UNKNOWN:
        clients.say(_UNKNOWN)
        return EXIT_UNKNOWN
    if written is Written.NEW:
        clients.say(
            f"SWITCHED, but not finished: write only at {new_url}. See to the above, and run the same command"
            " again."
        )
        return EXIT_UNFINISHED
    clients.say(f"NOT SWITCHED: write only at {old_url}.")
    return EXIT_NOT_SWITCHED


def _resume(clients: Clients, complain: Callable[[str], None]) -> None:
    try:
        clients.resume()
    except (CommandFailed, KeyboardInterrupt) as error:
        complain(f"the writers may still be stopped: {str(error) or 'interrupted'}")


def _go_on_as_before(procedure: Switch, clients: Clients, complain: Callable[[str], None]) -> None:
    """Resume the writers, and then let the replicators go on. A failure of one does not prevent the other."""
    if procedure.may_be_paused:
        _resume(clients, complain)
    try:
        if procedure.take_back():
            clients.say("The follower had ended. Start quorate copy --follow again: it resumes.")
    except (CommandFailed, KeyboardInterrupt) as error:
        complain(
            f"the follower may have ended, and only this command can resume it:"
            f" {str(error) or 'interrupted'}"
        )


def _names(old: Endpoint, tables: Sequence[str]) -> list[tuple[str, str]]:
    names = name_pairs(old, tables)
    for side in zip(*names, strict=True):
        if len(set(side)) < len(side):
            raise CommandFailed("a table is named twice")
    return names


def _follow_command(flags: argparse.Namespace, back: Sequence[tuple[str, str]]) -> str:
    """Return the command that follows back, with the sides' flags exchanged."""
    words = ["quorate", "copy", "--follow", "--from", flags.target, "--to", flags.source]
    for side, other in (("from", "to"), ("to", "from")):
        for what in ("region", "profile"):
            if value := getattr(flags, f"{other}_{what}"):
                words += [f"--{side}-{what}", value]
    words += ["--ignore-late-writes"] * flags.ignore_late_writes
    words += ["--skip-refused"] * flags.skip_refused
    words += (source if source == target else f"{source}={target}" for source, target in back)
    return shlex.join(words)


def _print(stream: TextIO, text: str) -> None:
    # A terminal that has gone must not keep the switch from giving up in good order.
    with suppress(OSError):
        print(printable(text), file=stream, flush=True)
