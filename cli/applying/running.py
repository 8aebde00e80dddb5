"""Runs `quorate apply`: reads the templates and the tables, shows the plan, and with `--yes` carries it out."""

import argparse
import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from typing import Final, TextIO

from cli.applying import report
from cli.applying.executing import StepFailed, carry_out
from cli.applying.live import Live, Options
from cli.applying.observing import Cluster
from cli.applying.planning.removal import plan_removal
from cli.applying.planning.replicas import replicas_of
from cli.applying.planning.slips import steps_to_confirm
from cli.applying.planning.steps import Plan, Step
from cli.applying.planning.tables import is_surely_own, plan_table
from cli.applying.settings import CAN_BE_LEFT_OUT, Setting
from cli.applying.templates.reading import read_templates, refuse_parameter_files
from cli.applying.wanted import LeftOut, Templates, Wanted
from cli.base.consent import demand_consent
from cli.base.escaping import printable
from cli.base.failures import CommandFailed
from cli.base.messages import tell
from cli.base.signals import EXIT_INTERRUPTED, interruptible
from cli.client.choosing import announce_writes, connect
from cli.client.definitions import Members
from cli.client.endpoints import AWS, Endpoint, Pauses, Refused
from cli.client.tables import expired_share, has_items
from cli.seeding.reading import check_parameters, read_seed
from cli.seeding.running import EXIT_INCOMPLETE, SEED_BYTES_MAX, check_target
from cli.templates.contents import Note
from cli.templates.errors import SeedError
from cli.templates.inputs import Inputs, parameters_of
from cli.templates.properties import NOT_FOLLOWED
from runtime.settings.general import ACCOUNT_ID

EXIT_DRIFT: Final = 3
"""The exit code of a plan that finds differences. 1 is a failure, and 2 wrong usage."""
RETRY_S: Final = 30.0
"""How long one request is retried. That outlasts an election, but not a limit such as that on decreases of
throughput, which may hold for an hour and is better reported."""
QUIET_S: Final = 2.0
"""A wait is mentioned once it has lasted this long. Most changes of a small table are done sooner."""
_NOT_AT_AWS: Final = (
    "at AWS, tables belong to CloudFormation, which would not know of these changes"
)


def run_apply(
    flags: argparse.Namespace, environment: Mapping[str, str], out: TextIO, err: TextIO
) -> int:
    """Do what the flags say, and return the exit code: 0 if every table was seen to match."""
    warn = partial(tell, err)
    # With --json, standard output has nothing but the one document.
    say = partial(_print, err if flags.json else out)
    run, code, failure = None, 1, None
    try:
        check_target(flags)
        if flags.endpoint_url == AWS:
            raise CommandFailed(_NOT_AT_AWS)
        if flags.stack == "" or (not flags.stack and environment.get("QUORATE_STACK") == ""):
            raise CommandFailed(
                "the stack's name is empty: give one, or leave out --stack and QUORATE_STACK"
            )
        endpoint, _ = connect(flags, environment, err)
        with interruptible(), closing(endpoint):
            if endpoint.is_aws:
                raise CommandFailed(_NOT_AT_AWS)
            run = _Run(flags, environment, endpoint, say, warn)
            code = run.apply(flags, err) if flags.yes and not flags.dry_run else run.check()
    except _NotDone as error:
        failure = str(error)
    except (SeedError, CommandFailed) as error:
        failure = f"cannot apply: {error}"
    except UnicodeEncodeError as error:
        failure = f"cannot apply: {error.object[:200]!a} is no valid text"
    except KeyboardInterrupt:
        code, failure = EXIT_INTERRUPTED, "interrupted; the same command goes on from here"
    for line in failure.split("\n") if failure else ():
        warn(line)
    if flags.json:
        print(json.dumps((run.as_json() if run else {}) | {"failure": failure}, indent=2), file=out)
    return code


def _print(stream: TextIO, line: str) -> None:
    print(printable(line), file=stream, flush=True)


class _NotDone(CommandFailed):
    """The plan is blocked, or tables have failed. The reasons have been printed."""


class _Run:
    """One run. Creating it reads, plans and shows the plan. All methods raise `CommandFailed` or `SeedError`."""

    def __init__(
        self,
        flags: argparse.Namespace,
        environment: Mapping[str, str],
        endpoint: Endpoint,
        say: Callable[[str], None],
        warn: Callable[[str], None],
    ) -> None:
        self._say, self._warn = say, warn
        self._waiting_for = ""
        self._latest: dict[str, Plan] = {}
        self._failures: dict[str, str] = {}
        endpoint = endpoint.with_retries(RETRY_S, self._on_wait)
        options = _options(flags)
        pauses = partial(Pauses, endpoint.stop, flags.timeout, endpoint.timing, self._on_wait)
        self._cluster = Cluster(endpoint, options, pauses)
        templates, gaps = _read(flags, environment, self._cluster, options, warn)
        self._templates = templates
        self._options = options = replace(options, unread=tuple(templates.unread))
        _check_names(templates, options, flags.only)
        wanted: dict[str, Wanted | None] = {each.name: each for each in templates.tables}
        passed_over = [name for name in wanted if flags.only and name not in flags.only]
        self._left_out = templates.left_out + [LeftOut(name, "--only") for name in passed_over]
        # The tables that go come last, when those that take their place are there.
        wanted |= dict.fromkeys(sorted(name for name in options.deletes if "@" not in name))
        if (stacks := templates.stacks - {""}) and not flags.only:
            wanted |= dict.fromkeys(self._others_of(stacks, set(wanted)))
        self._plans = [
            self._plan(name, each, self._cluster.observe(name, each))
            for name, each in wanted.items()
            if name not in passed_over
        ]
        # With --only, the user has named all tables that count, and they were found.
        self._gaps = (
            [] if flags.only else [*gaps, *(f"{it} cannot be read here" for it in templates.unread)]
        )
        self._gaps += [
            it for plan in self._plans if plan.wanted for it in plan.wanted.origin.slip_reasons
        ]
        for line in report.plan_lines(self._plans, self._left_out):
            say(line)
        for line in _idle_flags(self._plans, options):
            warn(line)

    def _others_of(self, stacks: frozenset[str], known: set[str]) -> list[str]:
        try:
            return list(self._cluster.others_of(stacks, known))
        except Refused as refusal:
            if refusal.code != "AccessDeniedException":
                raise
            self._warn(
                "this key may not list tables, so tables that have left the templates are not named"
            )
            return []

    def _plan(self, name: str, wanted: Wanted | None, live: Live) -> Plan:
        if wanted is None:
            return plan_removal(name, live, self._templates, self._options)
        return plan_table(wanted, live, self._options)

    def _on_wait(self, reason: str, paused_s: float) -> None:
        if paused_s >= QUIET_S and reason != self._waiting_for:
            self._waiting_for = reason
            self._warn(f"waiting: {reason}")

    def check(self) -> int:
        """Say what the plan comes to, and return the exit code."""
        if not any(plan.has_drift for plan in self._plans):
            return self._finish("No drift.")
        is_blocked = any(plan.obstacles for plan in self._plans)
        way = "The plan is blocked." if is_blocked else "--yes carries out the plan."
        self._say("")
        self._say(f"Nothing was changed. {way}")
        return EXIT_DRIFT

    def apply(self, flags: argparse.Namespace, err: TextIO) -> int:
        """Carry out the plan, table after table, and return the exit code."""
        if blocked := [plan.name for plan in self._plans if plan.obstacles]:
            raise _NotDone(
                f"nothing was changed, because the plan is blocked for {', '.join(blocked)}"
            )
        if not (pending := [plan for plan in self._plans if plan.steps or plan.has_drift]):
            return self._finish("Nothing to do.")
        announce_writes(self._cluster.tables, flags, err)
        for plan in pending:
            steps = steps_to_confirm(plan, self._options)
            if losses := "; and ".join(filter(None, (self._loss(plan, it) for it in steps))):
                flag = f"--accept-loss {plan.name}"
                demand_consent(f"{plan.name}: the plan will {losses}", flag, err, is_given=False)
            self._gaps += [*_unprotected_replicas(plan), *_not_followed(plan, self._left_out)]
        self._say("")
        self._say("Carrying out the plan:")
        for plan in pending:
            try:
                if plan.wanted is None and self._failures:
                    raise StepFailed("it is not deleted, because another table has failed")
                plan_for = partial(self._plan, plan.name, plan.wanted)
                self._latest[plan.name] = carry_out(plan, plan_for, self._cluster, self._say)
            except StepFailed as error:
                self._failures[plan.name] = str(error)
                self._warn(f"{plan.name}: {error}")
        if self._failures:
            raise _NotDone(
                f"not done: {', '.join(self._failures)}; the same command goes on from here"
            )
        return self._finish("Done: the tables match the templates.")

    def _loss(self, plan: Plan, step: Step) -> str:
        """Return a step with its loss, if that is real. Time to live takes nothing from a table without items."""
        text, tables = f"{step.text}, which loses {step.loss}", self._cluster.tables
        if step.setting is Setting.TIME_TO_LIVE:
            attribute = step.request["TimeToLiveSpecification"]["AttributeName"]
            with suppress(Refused):  # the caller may not scan
                if not has_items(tables, plan.name):
                    return ""
                text += f" ({expired_share(tables, plan.name, attribute)})"
        return text

    def _finish(self, verdict: str) -> int:
        self._say("")
        for plan in self._plans:
            if plan.wanted and (arn := report.stream_arn(self._latest.get(plan.name, plan))):
                self._say(f"{plan.name}: its stream is {arn}")
        self._say(verdict)
        for gap in dict.fromkeys(self._gaps):
            self._warn(f"except: {gap}")
        return EXIT_INCOMPLETE if self._gaps else 0

    def as_json(self) -> Members:
        """The output of `--json`."""
        return report.as_json(self._plans, self._latest, self._failures, self._left_out)


def _unprotected_replicas(plan: Plan) -> Iterator[str]:
    """Name the replicas that a plan creates without the protection that their template gives them."""
    present = replicas_of(plan.live.table or {})
    for region, replica in plan.wanted.replicas.items() if plan.wanted else ():
        if replica.protections and region not in present:
            yield (
                f"the new replica of {plan.name} lacks its {', '.join(replica.protections)}: run the"
                f" command with the endpoint of {region} and --only {plan.name}"
            )


def _options(flags: argparse.Namespace) -> Options:
    return Options(
        left_out=frozenset(CAN_BE_LEFT_OUT[word] for word in flags.leave_out),
        prunes=flags.prune,
        deletes=frozenset(flags.delete),
        replaces=frozenset(flags.replace),
        adopts=frozenset(flags.adopt),
        accepts_loss=frozenset(flags.accept_loss),
        has_outside_keys=flags.outside_keys,
    )


def _read(
    flags: argparse.Namespace,
    environment: Mapping[str, str],
    cluster: Cluster,
    options: Options,
    warn: Callable[[str], None],
) -> tuple[Templates, list[str]]:
    """Return what the templates want, and what of the files is left out without a flag for it."""
    stack = [("AWS::StackName", flags.stack)] if flags.stack else []
    parameters, endpoint = parameters_of([*flags.parameter, *stack], warn), cluster.tables
    account_id = endpoint.account_id() or ACCOUNT_ID.default
    inputs = Inputs(
        endpoint.region, account_id, parameters, "--parameter", environment, is_strict=True
    )
    seed = read_seed(flags.paths, inputs, SEED_BYTES_MAX, lambda _: True)
    templates = read_templates(seed, inputs, options.left_out, cluster.record_of, options.adopts)
    refuse_parameter_files(seed, inputs, flags.paths)
    if options.left_out:
        # What is left out may be what takes a value from AWS, such as Key.Arn or ssm:/key.
        inputs.known.update(name for name in parameters if "." in name or ":" in name)
    check_parameters(inputs)
    # Reading the settings has added to the parts' warnings.
    warnings = dict.fromkeys((*seed.warnings, *(it for part in seed.parts for it in part.warnings)))
    for warning in warnings:
        warn(warning)
    if not templates.tables and not options.deletes:
        raise CommandFailed("the files have no template with a table")
    return templates, [each for each in warnings if not isinstance(each, Note)]


def _not_followed(plan: Plan, left_out: list[LeftOut]) -> list[str]:
    """Name the properties by which CloudFormation would fill a table that the plan creates."""
    if plan.wanted is None or plan.live.table is not None:
        return []
    listed = {each.what for each in left_out}
    paths = {f"{plan.wanted.resource}.{name}": lack for name, lack in NOT_FOLLOWED.items()}
    return [f"{path}: {lack}" for path, lack in paths.items() if path in listed]


def _check_names(templates: Templates, options: Options, only: list[str]) -> None:
    """Refuse flags that name the wrong tables: the user has other templates in mind."""
    tables = {each.name: each for each in templates.tables}
    named = {"--replace": options.replaces, "--adopt": options.adopts, "--only": frozenset(only)}
    named["--accept-loss"] = options.accepts_loss - options.deletes
    for flag, names in named.items():
        if unknown := names - tables.keys():
            raise CommandFailed(f"{flag} {min(unknown)}: the templates have no such table")
    for given in sorted(options.deletes):
        name, at, region = given.partition("@")
        if at and name not in tables:
            raise CommandFailed(f"--delete {given}: the templates have no table {name}")
        if name in tables and (not at or region in tables[name].replicas):
            raise CommandFailed(f"--delete {given}: the templates still have it")


def _idle_flags(plans: list[Plan], options: Options) -> Iterator[str]:
    """Name the flags that find nothing to do. They are no errors, because a run must be repeatable."""
    deleted, adopted = set(), set()
    for plan in plans:
        if plan.obstacles:
            return  # a blocked plan may lack steps
        if (
            plan.wanted
            and plan.live.table
            and not (plan.live.record and is_surely_own(plan.wanted, plan.live.record))
        ):
            adopted.add(plan.name)
        for step in plan.steps:
            if step.operation == "DeleteTable":
                deleted.add(plan.name)
            elif step.loss and (updates := step.request.get("ReplicaUpdates")):
                deleted.add(f"{plan.name}@{updates[0]['Delete']['RegionName']}")
    for verb, idle in (
        ("delete", options.deletes - deleted),
        ("replace", options.replaces - deleted),
        ("adopt", options.adopts - adopted),
    ):
        yield from (f"--{verb} {name}: this run finds nothing to {verb}" for name in sorted(idle))
