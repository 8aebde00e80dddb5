"""Runs `quorate copy`: tables from an endpoint, once or with `--follow`, or incremental exports into one table."""

import argparse
import json
import threading
from collections.abc import Mapping
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field, fields
from functools import partial
from itertools import permutations
from typing import TextIO

from cli.base.consent import demand_consent
from cli.base.failures import CommandFailed
from cli.base.messages import tell
from cli.base.signals import EXIT_INTERRUPTED, interruptible
from cli.base.times import check_zone
from cli.client.choosing import announce_writes, open_side, open_sides, variables_for_exports
from cli.client.definitions import Members
from cli.client.endpoints import Endpoint, Refused
from cli.client.tables import has_items, name_pairs
from cli.client.transforms import Transform
from cli.copying.tables import TableCopy, Wishes


def run_copy(
    flags: argparse.Namespace, environment: Mapping[str, str], out: TextIO, err: TextIO
) -> int:
    """Do what the flags say; returns the exit code: 0 if everything arrived."""
    command = _Command(
        flags, variables_for_exports(flags, environment), err if flags.json else out, err
    )
    code = 1
    try:
        with interruptible(), ExitStack() as stack:
            code = command.run(stack)
    except CommandFailed as error:
        command.fail(str(error))
    except OSError as error:
        command.fail(f"{flags.from_export or 'cannot go on'}: {error}")
    except KeyboardInterrupt:
        command.fail("interrupted; what was written stays")
        code = EXIT_INTERRUPTED
    if flags.json:
        print(
            json.dumps(
                {"tables": command.outcomes, "failure": "; ".join(command.failures) or None}
            ),
            file=out,
        )
    return code


@dataclass(slots=True)
class _Command:
    """One run. Its methods raise what `run_copy` catches."""

    flags: argparse.Namespace
    environment: Mapping[str, str]
    out: TextIO
    err: TextIO
    outcomes: list[Members] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)

    def fail(self, reason: str) -> None:
        self.failures.append(reason)
        tell(self.err, reason)

    def run(self, stack: ExitStack) -> int:
        flags, out, err, stop = self.flags, self.out, self.err, threading.Event()
        flags.dry_run = flags.dry_run or flags.plan
        wishes = Wishes(**{each.name: getattr(flags, each.name) for each in fields(Wishes)})
        if flags.follow:
            return self._follow(stack)
        target = stack.enter_context(open_side("to", flags, self.environment, stop, err))
        if not flags.dry_run:
            announce_writes(target, flags, err)
        if not flags.source:
            from cli.client.exports import ExportStore  # a plain copy starts faster without these
            from cli.copying.increments import Increments

            store = stack.enter_context(
                closing(ExportStore(flags.from_export, self.environment, target))
            )
            increments = Increments(store, target, wishes)
            named = name_pairs(target, flags.tables)[0] if flags.tables else None
            code = increments.run(named, out, err)
            self.outcomes = [increments.outcome]
            return code
        source = stack.enter_context(open_side("from", flags, self.environment, stop, err))
        names = self._names(source)
        # All tables are checked before any is created.
        transform = None if flags.transform is None else Transform(flags.transform)
        copies = [TableCopy(source, target, each, wishes, err, transform) for each in names]
        for one, other in permutations(copies, 2):
            one.check_apart(other)
        self.outcomes = [each.outcome for each in copies]
        if losses := [loss for each in copies if (loss := each.unconsented_loss(err))]:
            for loss in losses:
                self.fail(loss)
            return 1
        codes = [each.run(out, err) for each in copies]
        return 1 if 1 in codes else max(codes)

    def _names(self, source: Endpoint) -> list[tuple[str, str]]:
        names = name_pairs(source, self.flags.tables)
        if len({new for _, new in names}) < len(names):
            raise CommandFailed("two tables would get the same name")
        return names

    def _follow(self, stack: ExitStack) -> int:
        from cli.copying.following.options import options_of  # likewise
        from cli.copying.following.running import follow, forget
        from cli.copying.following.starting import answering_sides
        from cli.copying.switching.stray_writes import StrayWrites

        flags, options = self.flags, options_of(self.flags)
        opening = partial(open_sides, flags, self.environment, self.err)
        if flags.dry_run or flags.forget:
            source, target = stack.enter_context(opening())
        else:
            sides = answering_sides(opening, flags.tables, partial(tell, self.err))
            source, target = (each.outlasting_outages() for each in stack.enter_context(sides))
        if not flags.dry_run:
            announce_writes(target, flags, self.err)
        names = self._names(source)
        self.outcomes = [{"table": new} for _, new in names]
        if flags.forget:
            forget(target, [new for _, new in names], options, self.out)
            return 0
        if flags.since:
            check_zone("--since", flags.since, self.err)
            for old, new in names:
                with suppress(Refused):  # the replicator reports a missing table, and needs no Scan
                    if not has_items(target, new) and has_items(source, old):
                        demand_consent(
                            f"{new} at {target.url} is empty, and --since loads nothing: it will lack every item"
                            " that was last written before that time",
                            "--without-older-items",
                            self.err,
                            is_given=flags.without_older_items,
                        )
        return follow(
            source,
            target,
            names,
            options,
            self.out,
            self.fail,
            self.environment,
            flags.metrics or "",
            is_plan_only=flags.dry_run,
            watch=partial(StrayWrites, gates=[]),
        )
