"""Runs `quorate items`: from flags to exit code."""

import argparse
import json
import secrets
import threading
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final, TextIO

from cli.base.consent import demand_consent
from cli.base.escaping import printable
from cli.base.failures import CommandFailed
from cli.base.messages import report_failure
from cli.base.progress import ProgressLine
from cli.base.signals import EXIT_INTERRUPTED, interruptible
from cli.client.choosing import announce_writes, open_endpoint
from cli.client.endpoints import RETRY_TIMEOUT_S, Endpoint, Refused
from cli.client.moves import confirm_write
from cli.client.pacing import Pace, write_pace
from cli.client.tables import (
    ITEMS_STATE_TABLE,
    OtherTable,
    check_table_name,
    described,
    described_size,
    has_recovery,
)
from cli.client.transforms import Transform
from cli.items.committing import Committer
from cli.items.jobs import Job, JobLost, JobTable
from cli.items.previewing import Preview
from cli.items.reading import (
    Counts,
    Position,
    Reader,
    TakePage,
    count_page,
    limit_refusals,
    total_of,
)
from cli.items.reports import (
    EXIT_NOT_WRITTEN,
    Report,
    job_line,
    job_members,
    outcome_text,
)
from cli.items.resuming import default_name, find_job
from cli.items.single_writes import SingleWriter
from cli.items.tasks import COUNT, DELETE, Expressions, Task
from datamodel.formatting import iso_time
from datamodel.plurals import counted

TIDYING_S: Final = 3.0
"""How long a failed run tries each of its last requests. The endpoint may be what has failed."""


def run_items(
    flags: argparse.Namespace, environment: Mapping[str, str], out: TextIO, err: TextIO
) -> int:
    """Do what the flags say, and return the exit code."""
    try:
        with interruptible(), open_endpoint(flags, environment, err) as endpoint:
            return run_at(endpoint, flags, out, err)
    except (CommandFailed, KeyboardInterrupt) as error:
        return report_failure(error, flags, out, err)


def run_at(endpoint: Endpoint, flags: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Do what the flags say at an endpoint, and return the exit code.

    Raises `CommandFailed` if nothing was begun.
    """
    check_table_name(flags.table)
    flags.yes = vars(flags).get("yes") and not vars(flags).get("dry_run")
    if flags.yes:
        announce_writes(endpoint, flags, err)
    if flags.action == "jobs":
        return _list_jobs(JobTable(endpoint, flags.table), flags, out)
    if flags.action == "forget":
        return _forget(JobTable(endpoint, flags.table), flags, out)
    run = _Run(endpoint, flags, err)
    report, code = run.report, None
    try:
        run.run()
    except CommandFailed as error:
        report.failure = str(error)
    except KeyboardInterrupt:
        report.failure, code = "interrupted", EXIT_INTERRUPTED
    run.progress.clear()
    lines = [report.as_json()] if flags.json else map(printable, report.lines())
    out.writelines(f"{line}\n" for line in lines)
    out.flush()
    if report.failure:
        run.progress.say(f"quorate: {report.failure}")
        if run.can_resume:
            run.progress.say(f"quorate: the same command resumes the job {report.job}")
    else:
        run.forget_what_is_spent()
    return code or report.exit_code


class _Run:
    """One run of `count`, `delete` or `update`.

    Attributes:
        can_resume: Whether the run has left an unfinished job that no other process is known to have.
    """

    def __init__(self, endpoint: Endpoint, flags: argparse.Namespace, err: TextIO) -> None:
        given = vars(flags)
        self.progress = progress = ProgressLine(err, endpoint.timing.monotonic_s)
        self.can_resume = False
        self._flags, self._err = flags, err
        self._endpoint = endpoint.with_retries(
            RETRY_TIMEOUT_S, lambda reason, _: progress.show(f"waiting: {reason}")
        )
        expressions = Expressions(
            flags.filter_expression,
            flags.key_condition_expression,
            given.get("update_expression"),
            given.get("index_name"),
            flags.names,
            flags.values,
        )
        transform = None if given.get("transform") is None else Transform(flags.transform)
        table = described(endpoint, flags.table)
        task = self._task = Task(flags.action, table, expressions, transform)
        if task.table_name == ITEMS_STATE_TABLE and task.action != COUNT:
            raise CommandFailed(
                f"{ITEMS_STATE_TABLE} holds the jobs' progress: see `quorate items forget`"
            )
        if flags.yes:
            confirm_write(endpoint, task.table, err, is_meant=flags.write_to_follower)
        self.report = Report(task.table_name, task.action, task.action != COUNT and not flags.yes)
        self._reader = Reader(self._endpoint, task, flags.read_units, flags.parallel)
        self._states = JobTable(self._endpoint, task.table_name)
        self._job: Job | None = None
        self._single_writer: SingleWriter | None = None

    def run(self) -> None:
        """Fill the report. Raises `CommandFailed`."""
        if self._task.obstacle:
            self._say(
                f"this update must not be repeated, since {self._task.obstacle}. So it needs transactions, and"
                " an application's write that meets one fails with TransactionConflictException"
            )
        if self.report.is_dry_run:
            self._tell_of_jobs()
            preview = Preview(self._task)
            self._read(preview.take_page, preview.attributes)
            self.report.examples, self.report.refused = preview.examples, preview.refused
        elif self._task.action == COUNT and self._flags.job is None:
            self._read(count_page)
        else:
            self._run_job()
        self.report.is_complete = True

    def forget_what_is_spent(self) -> None:
        """Once the report is out, remove the keys of refused items, and a deletion's job that has no name."""
        job = self._job
        if job is None or job.action == COUNT:
            return
        with suppress(CommandFailed):  # a later job removes them
            if job.action == DELETE and job.name == default_name(self._task):
                self._states.forget(job)
            self._states.forget_refused()

    def _run_job(self) -> None:
        states, report = self._states, self.report
        if self._task.obstacle:
            states.check_can_transact_with(self._task.table)
        job = self._job = self._find_or_add_job()
        report.job = job.name
        positions = states.positions(job) if job.finished_at else states.take(job)
        is_all_stored = all(each.is_done for each in positions)
        if job.finished_at:
            report.counts, report.was_finished = total_of(positions), True
            self._say(f"the job {job.name} was finished at {iso_time(job.finished_at)}")
        else:
            self._go_on(job, positions)
        if report.counts.refused:
            report.refused = states.refused(job)
        if not job.finished_at:
            states.finish(job)  # last, so that the same command can resume after any failure
        if job.action == DELETE and is_all_stored:
            self.can_resume, report.was_finished = False, True
            self._check_still_deleted(job)

    def _go_on(self, job: Job, positions: list[Position]) -> None:
        endpoint, task, states, given = self._endpoint, self._task, self._states, vars(self._flags)
        pace = write_pace(endpoint, task.table, given.get("rate"), given.get("write_units"))
        take: TakePage
        if task.obstacle or task.action == COUNT:
            take = Committer(endpoint, task, states, job, pace).take_page
        else:
            writer = SingleWriter(endpoint, task, states, job, pace, given["parallel"], self._say)
            writer.may_have_written = any(each.sent for each in positions)
            self._single_writer, take = writer, writer.take_page
        self._reader.positions = positions
        self._announce(job, pace)
        self.can_resume = True
        try:
            self._read(limit_refusals(take, given.get("max_refused", 0)))
            self._check_stored(job)
        except (JobLost, OtherTable):
            self.can_resume = False
            raise
        except CommandFailed:
            self._tidy_up(job)
            raise

    def _count(self) -> Counts:
        reader = Reader(self._endpoint, self._task, self._flags.read_units, self._flags.parallel)
        reader.run(
            self._task.read_request(),
            count_page,
            lambda counts: self.progress.show(f"counting: {counts.read:,} items read"),
        )
        return total_of(reader.positions)

    def _demand_amount(self) -> None:
        """Before a new job, show how many items it takes, unless a rewind can undo it and no limit is given."""
        task, flags, most = self._task, self._flags, self._flags.max_items
        if most is None:
            with suppress(Refused):  # the caller may not ask, or an emulator lacks the operation
                if has_recovery(self._endpoint, task.table_name):
                    return
            if flags.all_items:
                self._say(f"this {task.action}s all of {described_size(task.source)}, for good")
                return
        counts = self._count()
        self._say(amount := f"{counts.matched:,} of the {counted(counts.read, 'item')} read match")
        self.progress.clear()
        flag = f"--max-items {counts.matched}"
        if most is not None and counts.matched > most:
            raise CommandFailed(
                f"{amount}, which is more than {most:,}. If that is what you mean, give {flag}"
            )
        loss = f"{amount}, and would be {task.action}d without point-in-time recovery to undo it"
        demand_consent(loss, flag, self._err, is_given=most is not None or not counts.matched)

    def _check_still_deleted(self, job: Job) -> None:
        """Count the matches of a deletion whose result is a stored one. A rewind may have brought items back."""
        matching = self.report.matching_now = self._count().matched
        if matching > self.report.counts.refused:
            raise CommandFailed(
                f"{matching:,} items match now, and this run has deleted none, because the job {job.name} is"
                " finished. A new --job NAME deletes them"
            )

    def _check_stored(self, job: Job) -> None:
        """Raise unless the endpoint still has what it has acknowledged.

        An emulator may undo other transactions when it cancels one. Their positions are then undone too.
        """
        if self._states.positions(job) != self._reader.positions:
            raise CommandFailed(
                f"{self._endpoint.url} has lost transactions that it acknowledged. If it is an emulator, give"
                " --parallel 1"
            )

    def _find_or_add_job(self) -> Job:
        task, states, name = self._task, self._states, self._flags.job
        jobs = states.jobs()
        if (job := find_job(jobs, task, name)) is not None:
            return job
        if task.action != COUNT:
            self._demand_amount()
        name = name or default_name(task)
        for spent in (each for each in jobs if each.name == name):
            assert spent.action == DELETE, "only a deletion is repeated under its name"
            states.forget(spent)
        states.add(
            Job(
                name=name,
                run_id=secrets.token_hex(8),
                action=task.action,
                digest=task.digest,
                summary=task.summary,
                segments=len(self._reader.positions),
                started_at=self._endpoint.timing.now_s(),
            )
        )
        # Another process may have been faster, so the stored job counts.
        if (job := find_job(states.jobs(), task, name)) is None:
            raise JobLost(f"the job {name} was removed by someone else")
        return job

    def _tidy_up(self, job: Job) -> None:
        """After a failure, fetch the refused keys, and remove a job that has changed nothing.

        Such a job would only stand in the way of the corrected command.
        """
        states = self._states.through(
            self._endpoint.with_retries(TIDYING_S, stop=threading.Event())
        )
        counts = self.report.counts
        with suppress(CommandFailed):
            if all(each.run_id != job.run_id for each in states.jobs()):
                self.can_resume = (
                    False  # the state table is gone, and the same command would start over
                )
                return
            if counts.refused:
                self.report.refused = states.refused(job)
            has_nothing = not (counts.read if job.action == COUNT else counts.written)
            if self._single_writer is not None and self._single_writer.may_have_written:
                has_nothing = False
            if has_nothing and states.forget(job, only_at=self._reader.positions):
                self.can_resume, self.report.job, self.report.unsettled = False, "", 0

    def _tell_of_jobs(self) -> None:
        """Say in a dry run if `--yes` would not start a new job."""
        try:
            jobs = self._states.jobs()
        except Refused as refusal:
            if refusal.code == "AccessDeniedException":
                return  # a dry run needs no permission on the state table
            raise
        try:
            job = find_job(jobs, self._task, self._flags.job)
        except CommandFailed as error:
            self._say(f"with --yes this would be refused: {error}")
            return
        if job is not None:
            what = "only show the result of" if job.finished_at else "resume"
            self._say(f"--yes would {what} the job {job.name}; this dry run reads from the start")

    def _announce(self, job: Job, pace: Pace) -> None:
        positions = self._reader.positions
        text = f"starting the job {job.name}"
        if any(each.commits for each in positions):
            text = (
                f"resuming the job {job.name} after {outcome_text(job.action, total_of(positions))}"
            )
        limits = f"{self._reader.read_units:,} read units"
        if job.action != COUNT:
            limits += f" and {pace.units:,} write units"
        self._say(f"{text}, at {self._endpoint.url} with up to {limits} a second")

    def _read(self, take: TakePage, further: Iterable[str] = ()) -> None:
        task, report, clock = self._task, self.report, self._endpoint.timing.monotonic_s
        began_at, before = clock(), total_of(self._reader.positions)
        # AWS refreshes a table's count only every six hours.
        expected = 0 if task.is_query else task.source.get("ItemCount", 0)

        def show(counts: Counts) -> None:
            share = f" of about {expected:,}" if expected > counts.read and not before.read else ""
            rate = (counts.read - before.read) / max(clock() - began_at, 1.0)
            done = (
                f"{counts.matched:,} match"
                if report.is_dry_run
                else outcome_text(task.action, counts)
            )
            self.progress.show(
                f"{task.table_name}: {counts.read:,}{share} items read, {rate:,.0f} a second; {done}"
            )

        try:
            self._reader.run(task.read_request(further), take, show)
        finally:
            report.counts = total_of(self._reader.positions)
            report.unsettled = sum(len(each.sent) for each in self._reader.positions)

    def _say(self, text: str) -> None:
        self.progress.say(f"{self._task.table_name}: {text}")


def _list_jobs(states: JobTable, flags: argparse.Namespace, out: TextIO) -> int:
    jobs = []
    for job in sorted(states.jobs(), key=lambda each: each.started_at):
        with suppress(JobLost):  # it has ended since it was listed
            jobs.append((job, total_of(states.positions(job))))
    if flags.json:
        print(json.dumps([job_members(*each) for each in jobs]), file=out)
    else:
        lines = [job_line(*each) for each in jobs] or [f"{flags.table} has no stored jobs"]
        out.writelines(f"{printable(line)}\n" for line in lines)
    return 0


def _forget(states: JobTable, flags: argparse.Namespace, out: TextIO) -> int:
    job = next((each for each in states.jobs() if each.name == flags.job), None)
    if job is None:
        raise CommandFailed(
            f"{flags.table} has no job {flags.job}: `quorate items jobs` lists them"
        )
    if not flags.yes:
        with suppress(JobLost):
            print(printable(job_line(job, total_of(states.positions(job)))), file=out)
        print(
            "Once the job is forgotten, its command starts over, also on the items that it has changed."
            " Add --yes to forget it",
            file=out,
        )
        return EXIT_NOT_WRITTEN
    states.forget(job)
    print(f"{flags.table}: the job {job.name} is forgotten", file=out)
    return 0
