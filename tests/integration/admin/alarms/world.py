"""Admins that judge alarms and notify receivers, around one real catalog replica, in virtual time.

Two admins believe at all times that they hold the lease. They crash, and they stall for minutes. Requests to the
catalog are dropped, applied late or left unanswered; the history fails; receivers refuse, hang, or take a message
and lose their answer. A client tags alarms and sets their state meanwhile.

    python -m tests.integration.admin.alarms.world 0:200 [planted bug]
"""

import asyncio
import json
import logging
import sys
from collections import Counter, defaultdict
from contextlib import ExitStack
from dataclasses import replace
from datetime import datetime
from functools import partial
from random import Random
from unittest.mock import patch

import msgspec
from prometheus_client import CollectorRegistry

from admin.control.alarms import context as alarm_context
from admin.control.alarms import metric_evaluator
from admin.control.alarms.action_sender import ActionSender
from admin.control.alarms.composite_evaluator import CompositeEvaluator
from admin.control.alarms.context import ActionFailed, AlarmContext
from admin.control.alarms.history_writer import HistoryWriter
from admin.control.reconcilers import ReconcileLoop
from catalog.alarms.rows import ALARM, OK, Account, ActionRow, AlarmRow, HistoryRow
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.catalog_view import CatalogView
from runtime.history.alarms import ALL_ALARMS, item_of, records_of, writes_of
from runtime.history.table import HistoryUnavailable
from services.alarms import attempts, changes, composites, verdicts
from services.alarms.changes import Change
from services.alarms.verdicts import Datapoint, Reading, Verdict
from tests.unit.admin.access import world as access
from tests.unit.admin.access.world import Violation, in_virtual_time
from tests.unit.catalog_fakes import FakeCluster

ACCOUNT = Account("us-east-1", "0" * 12)
TOPICS = [f"arn:aws:sns:us-east-1:{'0' * 12}:{name}" for name in ("ops", "pager")]
START_S = 1_800_000_000
WRITTEN_AFTER_S = 7
"""A minute reads wrong until then."""
BY_CLIENT = "set by the client"

ACTIONS = {
    "ActionsEnabled": True,
    "AlarmActions": TOPICS,
    "OKActions": TOPICS[:1],
    "InsufficientDataActions": [],
}
METRIC = ACTIONS | {
    "Namespace": "App",
    "MetricName": "errors",
    "Statistic": "Sum",
    "Period": 60,
    "EvaluationPeriods": 1,
    "Threshold": 0.5,
    "ComparisonOperator": "GreaterThanThreshold",
}
ALARMS = {
    "errors": METRIC,
    "deploying": METRIC | {"MetricName": "deploying", "AlarmActions": [], "OKActions": []},
    "page": ACTIONS | {"AlarmRule": "ALARM(errors) AND NOT ALARM(deploying)"},
}


class Process(access.Process):
    """One life of an admin or of the client's router."""

    def __init__(self, world, name):
        self.world, self.name, self.is_dead, self.tasks = world, name, False, []
        self.catalog = CatalogClient(self)
        skew_s = world.rng.uniform(-2, 2)
        self.context = context = AlarmContext(
            self.catalog, ACCOUNT, lambda: world.wall_clock() + skew_s
        )
        self.catalog.start()
        if name.startswith("admin"):
            registry = CollectorRegistry()
            reconcilers = ReconcileLoop(self.catalog, lambda: not self.is_dead, None, registry)
            for each in (
                metric_evaluator.MetricEvaluator(context, self.read, None),
                CompositeEvaluator(context),
                ActionSender(context, lambda _: self.send, registry),
                HistoryWriter(context, self, 86_400),
            ):
                self.spawn(partial(reconcilers.run, each))

    def crash(self):
        self.is_dead = True
        for task in self.tasks:
            task.cancel()

    def strikes(self, fault, share=1.0):
        if is_struck := self.world.rng.random() < self.world.fault_rate * share:
            self.world.counts[fault] += 1
        return is_struck

    async def _travel(self, crashes=False):
        if self.strikes("stall", 0.1):
            await asyncio.sleep(self.world.rng.uniform(1, 100))
        await super()._travel(crashes)

    async def read(self, settings, start_s, end_s):
        world = self.world
        await self._travel()
        if self.strikes("history fails", 0.3):
            raise HistoryUnavailable
        points = {}
        for time_s in range(start_s, end_s, 60):
            value = world.value(settings["MetricName"], time_s)
            is_written = world.wall_clock() >= time_s + 60 + WRITTEN_AFTER_S
            points[time_s] = Datapoint(time_s, value if is_written else 1 - value)
        await self._travel()
        return Reading(points)

    async def write(self, records):
        """As the history's table."""
        await self._travel()
        if self.strikes("history fails"):
            raise HistoryUnavailable
        self.world.history |= {r.key: item_of(r) for r in records if r.topic == ALL_ALARMS}
        await self._travel(crashes=self.strikes("crash behind the history", 0.2))

    async def send(self, action):
        await self._travel(crashes=self.strikes("crash before sending", 0.3))
        if self.strikes("refused"):
            raise ActionFailed("503")
        self.world.arrive(action)
        if self.strikes("answer lost", 0.5):
            await self.world.never.wait()
        await self._travel(crashes=self.strikes("crash after sending", 0.5))


class World(access.World):
    """What was committed, what has arrived, and the invariants."""

    def __init__(self, seed=0, fault_rate=0.0):
        self.rng, self.fault_rate = Random(seed), fault_rate
        self.now = asyncio.get_running_loop().time
        self.cluster, self.committed = FakeCluster(), CatalogView()
        self.processes, self.late, self.violations = {}, [], []
        self.counts, self.never = Counter(), asyncio.Event()
        self.values, self.history, self.windows = {}, {}, {}
        self.states = defaultdict(list)  # by alarm
        self.arrivals = defaultdict(list)  # by alarm, topic and time of the change
        self.seed = seed
        for name, settings in ALARMS.items():
            row = changes.new_alarm(name, settings, START_S * 1000)
            self.cluster.put(row)
            self.states[name].append(row.state)

    def wall_clock(self):
        return START_S + self.now()

    def value(self, metric, time_s):
        chance = Random(f"{self.seed} {metric} {time_s}").random()
        return self.values.get((metric, time_s), float(chance < 0.5))

    def process(self, name):
        if name not in self.processes or self.processes[name].is_dead:
            self.processes[name] = Process(self, name)
        return self.processes[name]

    def _check(self):
        for name, row in self.committed.rows(AlarmRow).items():
            state, last = row.state, self.states[name][-1]
            if (state.value, state.changed_ms) == (last.value, last.changed_ms):
                continue
            self.counts["changes"] += 1
            self.states[name].append(state)
            if state.value == last.value:
                self.violations.append("the same state is entered twice")
            elif state.reason != BY_CLIENT:
                (self._check_rule if row.is_composite else self._check_window)(row)

    def _check_rule(self, row):
        errors, deploying = (self.states[n][-1].value == ALARM for n in ("errors", "deploying"))
        if (row.state.value == ALARM) != (errors and not deploying):
            self.violations.append("a composite alarm contradicts its children")

    def _check_window(self, row):
        time_s = int(datetime.fromisoformat(json.loads(row.state.data)["startDate"]).timestamp())
        if (row.state.value == ALARM) != self.value(row.settings["MetricName"], time_s):
            self.violations.append("a period is judged before it is written")
        if time_s <= self.windows.get(row.name, 0):
            self.violations.append("an old window undoes a newer one")
        self.windows[row.name] = time_s

    def arrive(self, action):
        self.counts["repeats" if action.attempts > 1 else "first attempts"] += 1
        earlier = self.arrivals[action.alarm, action.arn, action.state.changed_ms]
        if any(each.message_id != action.message_id for _, each in earlier):
            self.violations.append("a repeat has another id")
        if any(each.attempts == action.attempts for _, each in earlier):
            self.violations.append("an attempt arrives twice")
        earlier.append((self.wall_clock(), action))

    def use(self):
        if self.rng.random() < 0.02:
            router = self.process("router-0")
            router.spawn(partial(self._change, router.context))

    async def _change(self, context):
        alarms = context.catalog.view.rows(AlarmRow)
        alarm = alarms[self.rng.choice(list(ALARMS))]
        verdict = Verdict(self.rng.choice((OK, ALARM)), BY_CLIENT, "")
        if self.rng.random() < 0.3:
            await context.write(changes.tag(alarm, {"at": str(self.now())}))
        else:
            await context.write(
                composites.set_state(alarm, verdict, alarms, ACCOUNT, context.now_ms())
            )

    async def settle(self):
        """End the faults, and wait until nothing is left to do."""
        self.fault_rate, rows = 0, self.committed.rows
        await self.until(
            "all is done",
            lambda: all(t.done() for t in self.late) and not (rows(ActionRow) or rows(HistoryRow)),
        )

    def check_the_end(self):
        items = list(self.history.values())
        told = {(each.alarm, each.at_ms) for each in items if each.item_type == "StateUpdate"}
        outcomes = defaultdict(list)
        for data in (json.loads(each.data) for each in items if each.item_type == "Action"):
            outcomes[data["messageId"]].append((data["attempt"], data["actionState"]))
        ids = set()
        for name, (_, *states) in self.states.items():
            if any((name, state.changed_ms) not in told for state in states):
                raise Violation("the history lacks a change")
            for topic in TOPICS:
                due = [
                    s
                    for s in states
                    if topic in ALARMS[name][f"{s.value.replace(ALARM, 'Alarm')}Actions"]
                ]
                firsts = []
                for state in due:
                    arrivals = self.arrivals.pop((name, topic, state.changed_ms), None)
                    if arrivals is None:
                        raise Violation("an action is forgotten")
                    at_s, first = arrivals[0]
                    firsts.append(at_s)
                    last = max(each.attempts for _, each in arrivals)
                    expected = [(n, "Failed") for n in range(1, last)] + [(last, "Succeeded")]
                    if sorted(outcomes[first.message_id]) != expected:
                        raise Violation("the history lacks an outcome")
                    if first.message_id in ids:
                        raise Violation("two actions have one id")
                    ids.add(first.message_id)
                if firsts != sorted(firsts):
                    raise Violation("a later change arrives first")
        if self.arrivals:
            raise Violation("an action has no change")


def run_seed(seed, minutes=8):
    """Return counts of changes, arrivals and faults. Raises `Violation`."""

    async def life():
        world = World(seed, fault_rate=0.2)
        await world.until("later", lambda: world.now() > minutes * 60, world.use)
        await world.settle()
        world.check_the_end()
        return world.counts

    return in_virtual_time(life())


# --- planted bugs: what is replaced, by what, and the violation that must follow ---

_write, _begun, _make = AlarmContext.write, attempts.begun, ActionSender._make


async def _write_in_two(context, change):
    is_written = await _write(context, replace(change, added=()))
    return is_written and await _write(context, Change(added=change.added))


async def _send_unwritten(action_sender, action, attempt):
    try:
        await _make(action_sender, replace(_begun(action, 0), version=action.version), attempt)
    finally:
        del action_sender._under_way[action.alarm, action.arn]
        action_sender.wake()


def _without_conditions(change):
    return [
        replace(each, action=msgspec.structs.replace(each.action, condition=None, values=None))
        if isinstance(each.row, AlarmRow) and not each.is_check
        else each
        for each in writes_of(change)
    ]


async def _drop_first(history_writer):
    items = tuple(history_writer._items.values())
    if await history_writer._context.write(Change(removed=items)):
        await history_writer._table.write(records_of(items, 86_400))
    history_writer.schedule.run_again()


BUGS = {
    "state and actions in two writes": (AlarmContext, "write", _write_in_two, "lacks|forgotten"),
    "an attempt is not written first": (ActionSender, "_run", _send_unwritten, "arrives twice"),
    "a new id for each attempt": (
        attempts,
        "begun",
        lambda action, now_ms: replace(_begun(action, now_ms), message_id=str(now_ms)),
        "another id|lacks an outcome",
    ),
    "an open attempt counts as delivered": (
        attempts,
        "fail",
        lambda action, error, now_ms, fail=attempts.fail: (
            attempts.succeed(action, now_ms)
            if error == attempts.UNKNOWN
            else fail(action, error, now_ms)
        ),
        "forgotten|lacks an outcome",
    ),
    "the newest action first": (
        attempts,
        "queues",
        lambda actions, queues=attempts.queues: [each[::-1] for each in queues(actions)],
        "arrives first",
    ),
    "states without a condition": (
        alarm_context,
        "writes_of",
        _without_conditions,
        "twice|undoes|contradicts",
    ),
    "no wait for the writers": (verdicts, "WRITTEN_S", -5, "before it is written"),
    "any window counts": (metric_evaluator, "is_new_evidence", lambda *_: True, "undoes"),
    "children are not relied on": (composites, "_relying", lambda *_: Change(), "contradicts"),
    "items leave the catalog first": (HistoryWriter, "reconcile", _drop_first, "history lacks"),
}


def planted(bug):
    """A context in which the product has the bug."""
    return patch.object(*BUGS[bug][:3])


if __name__ == "__main__":
    logging.disable(logging.CRITICAL)
    total = Counter()
    with planted(sys.argv[2]) if sys.argv[2:] else ExitStack():
        for each in range(*map(int, sys.argv[1].split(":"))):
            try:
                total += run_seed(each)
            except Violation as violation:
                sys.exit(f"seed {each}: {violation}")
    print(dict(total))
