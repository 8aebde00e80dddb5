"""Runs `quorate rewind`, and holds each of its writes to what clients had been told before its time."""

from typing import NamedTuple
from unittest import mock

from tests.simulation.campaigns.effects import took_effect
from tests.simulation.mixed.global_tables.answers import KEPT, REPLACED, value_of, written_by
from tests.simulation.regions import rewinds

CLOCKS_S = 1.5
"""The clocks of different machines differ by less than this, beside the skew of their regions."""


class Moment(NamedTuple):
    """A time to rewind to.

    Attributes:
        at: The time, by the world.
        times_ms: The time, by each region's clock.
        before: By the world's time, what was acknowledged earlier lies before it on every clock.
        facts: What the replicas owed by then, each with its item's name. Empty unless they were undisturbed.
    """

    at: float
    times_ms: dict
    before: float
    facts: set


class Rewinds:
    """The rewinds of a `play.Run`."""

    def __init__(self, run):
        self._run, self._world, self._installation = run, run.world, run.installation
        self._slack_s = run.installation.skew_s + CLOCKS_S
        self.moments = []

    def note_moment(self):
        """Remember the present, unless a wrong clock may have dated an earlier write after it."""
        run, installation = self._run, self._installation
        if installation.now() < installation.ahead_until:
            return
        before = self._world.now - self._slack_s
        is_undisturbed = run.answers.disturbed_at < run.answers.rested_at
        ids = {run.history.tables[each].global_id for each in run.members()}
        facts = {
            (name, *fact)
            for region in (run.members() if is_undisturbed and len(ids) == 1 else ())
            for name, known in run.answers.readers[region].facts.items()
            for fact, since in known.items()
            if since < before
        }
        times_ms = {each: rewinds.now_ms(each) for each in installation.regions}
        self.moments.append(Moment(self._world.now, times_ms, before, facts))

    def rewind(self, region, moment):
        router, answers = region.routers[0], self._run.answers
        call, again = router.call, set(answers.rewound)

        def watched(operation, members, then):
            if "ReturnValuesOnConditionCheckFailure" not in members:
                return call(operation, members, then)
            [(name, value)] = written_by(operation, members).items()
            answers.rewound.add(value or name)

            def answered(status, body):
                if status == 200:
                    self._check(moment, name, value_of(body.get("Attributes")), value, again)
                then(status, body)

            return call(operation, members | {"ReturnValues": "ALL_OLD"}, answered)

        with mock.patch.object(router, "call", watched):
            result = rewinds.rewind(region, region.terminal, moment.times_ms[region])
        self._world.stats[f"rewinds with exit code {result.code}"] += 1

    def _check(self, moment, name, old, new, again):
        """Judge one write. An earlier rewind may have written the values in `again` a second time."""
        answers, world = self._run.answers, self._world
        took_effect("a rewind put an item of a global table back")
        world.stats["items rewound"] += 1
        if old not in again and answers.acknowledged.get(old, world.now) < moment.before:
            world.note("rewound-too-far", f"{name} = {old} was acknowledged before the time")
        # The loss of a replica or a disk can take an earlier write away.
        facts = moment.facts if answers.disturbed_at < moment.at else ()
        if (name, REPLACED, new) in facts and new not in again:
            world.note("rewound-too-far", f"{name} = {new} was replaced before the time")
        if (
            new is None
            and name.startswith(KEPT)
            and name not in again
            and any(it[0] == name for it in facts)
        ):
            world.note("rewound-too-far", f"{name} was there before the time")
