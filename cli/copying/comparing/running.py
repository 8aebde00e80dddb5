"""Runs `quorate compare`: one pair of tables after the other, then the verdict."""

import argparse
from collections.abc import Iterator, Mapping
from typing import TextIO

from cli.base.consent import demand_consent
from cli.base.escaping import printable
from cli.base.failures import EXIT_INCOMPLETE, CommandFailed
from cli.base.messages import tell
from cli.base.progress import ProgressLine
from cli.base.signals import EXIT_INTERRUPTED, interruptible
from cli.client.choosing import announce_writes, open_sides
from cli.client.endpoints import Endpoint
from cli.client.tables import name_pairs
from cli.copying.comparing.comparison import Comparison, Options
from cli.copying.comparing.results import (
    Result,
    Verdict,
    as_json,
    lines,
    verdict_of,
)


def run_compare(
    flags: argparse.Namespace, environment: Mapping[str, str], out: TextIO, err: TextIO
) -> int:
    """Do what the flags say, and return the exit code: a `Verdict`, or that of a sample or an interruption."""
    results: list[Result] = []
    failure, code = "", None
    try:
        with (
            interruptible(),  # so that the repairs that have begun are finished, and leave no mark
            open_sides(flags, environment, err) as (source, target),
        ):
            for result in _results(source, target, flags, err):
                results.append(result)
                if not flags.json:
                    print(*lines(result), sep="\n", file=out, flush=True)
    except CommandFailed as error:
        failure = str(error)
    except KeyboardInterrupt:
        failure, code = "interrupted", EXIT_INTERRUPTED
    if failure:
        print(printable(f"quorate: {failure}"), file=err)
    verdict: Verdict = verdict_of(results, has_failed=bool(failure))
    if flags.json:
        print(as_json(verdict, results, failure), file=out)
    if verdict is Verdict.EQUAL and flags.sample:
        return EXIT_INCOMPLETE  # it proves nothing about the other items
    return code or int(verdict)


def _results(
    source: Endpoint, target: Endpoint, flags: argparse.Namespace, err: TextIO
) -> Iterator[Result]:
    """Yield each table's result. That of a table whose comparison fails comes before the failure is raised."""
    names = name_pairs(source, flags.tables)
    if flags.repair and len({new for _, new in names}) < len(names):
        raise CommandFailed("one table would be repaired from two")
    progress = ProgressLine(err, source.timing.monotonic_s)

    def before_repair(loss: str, items: int, is_followed: bool) -> None:
        progress.clear()
        most = flags.max_items
        if is_given := flags.yes and is_followed if most is None else items <= most:
            tell(err, loss)
        demand_consent(loss, f"--max-items {items}", err, is_given=is_given)

    if repairs := flags.repair and not flags.dry_run:
        announce_writes(target, flags, err)
    options = Options(
        parallel=flags.parallel,
        rate=flags.rate,
        read_units=flags.read_units,
        is_sparing=True,
        lag_s=flags.lag,
        repairs=repairs,
        demand_consent=before_repair,
    )
    # All tables are checked before the first scan is paid for.
    for comparison in [Comparison(source, target, each, options, progress) for each in names]:
        try:
            result = comparison.of_sample(flags.sample) if flags.sample else comparison.of_tables()
        except (CommandFailed, KeyboardInterrupt):
            progress.clear()
            comparison.result.is_complete = False
            yield comparison.result
            raise
        progress.clear()
        yield result
