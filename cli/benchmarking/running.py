"""Runs `quorate bench`: makes a table, loads it, measures, deletes it, and reports."""

import argparse
import json
import secrets
import threading
from collections.abc import Callable, Mapping
from contextlib import closing
from typing import Final, TextIO

from cli.base.failures import CommandFailed, Stopped
from cli.base.signals import EXIT_INTERRUPTED, handling_stop_signals
from cli.benchmarking import report
from cli.benchmarking.charges import charges_of, is_aws
from cli.benchmarking.cluster_cpu import (
    NotMeasured,
    Usage,
    find_processes,
    read_processes,
    usage_between,
)
from cli.benchmarking.table import PREFIX, BenchTable
from cli.benchmarking.tally import Tally
from cli.benchmarking.verdict import ENDPOINT, GENERATOR, HELD
from cli.benchmarking.workers import ready_workers, target_of
from cli.benchmarking.workloads import Plan
from cli.client.choosing import announce_writes, connect
from cli.client.endpoints import Endpoint
from cli.up.cluster_file import ClusterFileError
from runtime.process.key_files import BadKey
from services.advice.prices import read_prices, shipped_text

EXIT_OF_VERDICT: Final = {HELD: 0, ENDPOINT: 1, GENERATOR: 4}
EXIT_NOT_RUN: Final = 3
EXIT_TABLE_LEFT: Final = 5


def run_bench(
    plan: Plan, flags: argparse.Namespace, environment: Mapping[str, str], out: TextIO, err: TextIO
) -> int:
    """Do what the plan and the flags say, and return the exit code."""
    run = _Run(plan, flags, environment, err)
    document = run.document
    try:
        run.confirm_charges()
        with closing(connect(flags, environment, err, plan.timeout_s)[0]) as endpoint:
            announce_writes(endpoint, flags, err)
            run.on_table(endpoint)
        code = EXIT_OF_VERDICT[document["verdict"]]
    except (CommandFailed, ClusterFileError, BadKey) as error:
        document["error"], code = str(error), EXIT_NOT_RUN
    except (Stopped, KeyboardInterrupt):
        document["error"], code = "interrupted", EXIT_INTERRUPTED
    document["failure"] = document["error"]  # the name that all commands have for it
    if document["error"]:
        print(f"quorate: {document['error']}", file=err)
    if document["table_left"]:
        print(f"quorate: {run.why_left}", file=err)
        code = EXIT_TABLE_LEFT
    if flags.json:
        print(json.dumps(document, indent=2), file=out)
    elif "verdict" in document:
        print(*report.lines(plan, document), sep="\n", file=out)
    return code


class _Run:
    """The steps of a run.

    Attributes:
        document: What is known so far, as `--json` prints it.
        why_left: If the table could not be deleted, what the user is told.
    """

    def __init__(
        self, plan: Plan, flags: argparse.Namespace, environment: Mapping[str, str], err: TextIO
    ) -> None:
        self._plan, self._flags, self._environment, self._err = plan, flags, environment, err
        self.document: report.Document = {"plan": plan._asdict(), "error": None, "table_left": None}
        self.why_left = ""

    def confirm_charges(self) -> None:
        """Say what AWS would charge, before anything is asked of it. Raises `CommandFailed` without `--yes`."""
        if is_aws(self._flags.endpoint_url or ""):
            charges = charges_of(self._plan, read_prices(shipped_text()))
            if not self._flags.yes:
                raise CommandFailed(f"{charges}. Nothing was sent: give --yes to run it")
            self._tell(charges)

    def on_table(self, endpoint: Endpoint) -> None:
        """Create the table, measure, and delete it whatever happens. Raises `CommandFailed` or `Stopped`."""
        table = BenchTable(endpoint, self._plan, PREFIX + secrets.token_hex(8))
        with handling_stop_signals(_stopper(endpoint.stop)):
            try:
                table.create()
                self._tell(
                    f"created {table.name} at {endpoint.url}; loading {self._plan.items:,} items"
                )
                lone_s = table.rehearse()
                table.load(self._err)
                self._measure(endpoint, table.name, lone_s)
            finally:
                self._delete(table, endpoint)

    def _measure(self, endpoint: Endpoint, table: str, lone_s: float) -> None:
        plan, flags = self._plan, self._flags
        with ready_workers(plan, table, target_of(endpoint, plan.timeout_s), endpoint) as run_load:
            self._tell(
                f"warming up for {plan.warm_up_s:g} s, then measuring for {plan.duration_s:g} s"
            )
            tally, usage = self._with_usage(run_load)
        if tally.measured_s and tally.total().due:
            rate = flags.size_for_rate or plan.rate
            data_gb = flags.size_for_gb or plan.items * plan.item_bytes / 1e9
            self.document |= report.result_of(plan, tally, lone_s)
            self.document["sizing"] = report.sizing_of(plan, usage, tally.served, rate, data_gb)
        if endpoint.stop.is_set():
            raise Stopped

    def _with_usage(self, run_load: Callable[[], Tally]) -> tuple[Tally, Usage | str]:
        """Run the load. Return its tally, and the cluster's usage or why that is not known.

        The metrics are read before the warm-up and after the end, because making them delays requests.
        """
        try:
            addresses = find_processes(self._flags, self._environment)
            before = read_processes(addresses, self._plan.timeout_s)
        except NotMeasured as reason:
            if self._flags.cpu_from:
                self._tell(f"the cluster's CPU will not be measured: {reason}")
            return run_load(), str(reason)
        tally = run_load()
        try:
            after = read_processes(addresses, self._plan.timeout_s)
            return tally, usage_between(before, after, tally.served)
        except NotMeasured as reason:
            return tally, str(reason)

    def _delete(self, table: BenchTable, endpoint: Endpoint) -> None:
        try:
            table.delete()
        except (CommandFailed, KeyboardInterrupt) as error:
            self.document["table_left"] = table.name
            self.why_left = (
                f"the table {table.name} may be left ({str(error) or 'interrupted'}). To delete it:\n"
                f"  aws dynamodb delete-table --table-name {table.name}"
                f" --endpoint-url {endpoint.url} --region {endpoint.region}"
            )

    def _tell(self, progress: str) -> None:
        print(f"quorate: {progress}", file=self._err, flush=True)


def _stopper(stop: threading.Event) -> Callable[..., None]:
    """Return a signal handler that first asks the present step to end, and from then on breaks it off."""
    is_first = True

    def on_signal(*_: object) -> None:
        nonlocal is_first
        if not is_first:
            raise KeyboardInterrupt
        is_first = False
        stop.set()

    return on_signal
