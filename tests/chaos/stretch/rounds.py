"""What happens in a round: a fault of a region or of a link, or a conversion, under load and with all checks."""

import random
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from tests.chaos.stretch.installation import BACK_S, ROUND_TRIPS_MS, Installation
from tests.chaos.stretch.load import EVENTUAL_READ, STRONG_READ, WRITE, Load, Sample, missing_writes
from tests.chaos.transactions import open_accounts
from tests.support.clients.environment import NO_ANSWER
from tests.support.strong_tables import REGIONS, is_strong, replica_regions, strong_request
from tests.support.waiting import wait_until

STEADY: Final = ("strong-0", "strong-1")
"""The tables that stay strong. Transactions span both."""
CONVERTED: Final = "converted"
PARTITIONS: Final = 2
SUCCESSES: Final = 5
"""How often each probe must succeed for its region to count as serving."""
REFUSALS: Final = 2
"""How often a region that is cut off must refuse each kind of request before its links are mended."""
POLL_S: Final = 0.2
STRIKE_WITHIN_S: Final = (3.0, 1.0, 0.0)
"""How late a fault may come in a conversion, which takes about the first of these. After a miss it comes sooner."""

RESUME: Final = "writes resume after a region is killed"
RESUME_SILENT: Final = "writes resume after a region is killed silently"
RESUME_CUT_OFF: Final = "writes resume elsewhere after a region is cut off"
REFUSE: Final = "a region that is cut off refuses"
EVENTUAL: Final = "it answers an eventual read"
DETOUR: Final = "writes resume after one link is cut"
TO_STRONG: Final = "writes pause while a table becomes strong"
TO_REGIONAL: Final = "writes pause while it becomes regional"
TARGETS_S: Final = {RESUME: 3.0, RESUME_SILENT: 3.0, RESUME_CUT_OFF: 3.0, REFUSE: 2.0, DETOUR: 2.0}


@dataclass
class Round:
    """What one round did and found.

    Attributes:
        did: In words.
        was_disturbed: Whether a fault struck during a conversion.
        times_s: What was measured, by its name in the report.
        counts: Requests that were checked, by kind.
        violations: Of any kind.
        undecided: Histories that took too long to judge.
    """

    did: str = ""
    was_disturbed: bool = False
    times_s: dict[str, float] = field(default_factory=dict)
    counts: Counter[str] = field(default_factory=Counter)
    violations: list[str] = field(default_factory=list)
    undecided: list[str] = field(default_factory=list)


class Rounds:
    """Plays rounds on an installation, and remembers what must outlast them."""

    def __init__(self, installation: Installation, chance: random.Random) -> None:
        self._up, self._chance = installation, chance
        self._number = 0
        self._written: defaultdict[str, list[str]] = defaultdict(list)  # by table
        self._has_steady = False
        # Of the table that is converted: the regions that serve it, and its witness while it has one.
        self._replicas = [REGIONS[0]]
        self._witnesses: list[str] = []
        for name in STEADY:  # the first round that needs them waits for them
            installation.create(name, REGIONS[0], PARTITIONS)
            installation.clients[REGIONS[0]].update_table(**strong_request(name))
        installation.create(CONVERTED, REGIONS[0], PARTITIONS)
        open_accounts(installation.endpoints[REGIONS[0]], [CONVERTED])

    # --- faults ---

    def kill(self) -> Round:
        """Kill a region, mostly the one that leads, and start it again."""
        return self._kill(silently=False)

    def kill_silently(self) -> Round:
        """The same behind cut links, so that nobody sees a connection end."""
        return self._kill(silently=True)

    def _kill(self, *, silently: bool) -> Round:
        with self._steady_round() as (played, load):
            victim, others = self._victim(played, "killed silently" if silently else "killed")
            struck_at = self._strike(load)
            if silently:
                self._up.cut_off(victim)
            self._up.kill(victim)
            killed_at = time.monotonic()
            self._wait_until_served(load, others)
            played.times_s[RESUME_SILENT if silently else RESUME] = load.probes.longest_gap_s(
                others, struck_at
            )
            # The other two must have all of it by themselves.
            written = [*self._written[STEADY[0]], *load.probes.written]
            played.violations += missing_writes(self._up.endpoints[others[0]], STEADY[0], written)
            statuses = {each.status for each in load.probes.since(victim, EVENTUAL_READ, killed_at)}
            assert statuses == {NO_ANSWER}, f"{victim} was killed, and its clients got {statuses}"
            if silently:
                self._up.mend()
            self._up.restart(victim)
        return played

    def cut_off(self) -> Round:
        """Cut both links of a region, mostly of the one that leads."""
        with self._steady_round() as (played, load):
            victim, others = self._victim(played, "cut off")
            struck_at = self._strike(load)
            self._up.cut_off(victim)
            cut_at = time.monotonic()

            def ended(kind: str, *, well: bool) -> list[Sample]:
                return [s for s in load.probes.since(victim, kind, cut_at) if well != bool(s.code)]

            self._wait_until_served(load, others)
            wait_until(
                lambda: all(len(ended(k, well=False)) >= REFUSALS for k in (WRITE, STRONG_READ)),
                BACK_S,
                f"{victim} refuses writes and strong reads",
            )
            wait_until(lambda: ended(EVENTUAL_READ, well=True), BACK_S, "an eventual read there")
            refused = ended(WRITE, well=False) + ended(STRONG_READ, well=False)
            eventual = load.probes.since(victim, EVENTUAL_READ, cut_at)
            played.times_s[RESUME_CUT_OFF] = load.probes.longest_gap_s(others, struck_at)
            played.times_s[REFUSE] = max(each.answered - each.sent for each in refused)
            played.times_s[EVENTUAL] = max(each.answered - each.sent for each in eventual)
            played.did += f"; it served {len(ended(EVENTUAL_READ, well=True))} of {len(eventual)} eventual reads"
            if ended(WRITE, well=True):
                played.violations.append(f"{victim} acknowledged a write while it was cut off")
            codes = {each.code for each in refused if 0 < each.status < 500}
            for code in sorted(codes - {"ThrottlingException"}):
                played.violations.append(f"{victim} refused with {code}, which SDKs do not retry")
            self._up.mend()
        return played

    def cut_link(self) -> Round:
        """Cut one link of a region that leads. All three must go on."""
        with self._steady_round() as (played, load):
            victim, others = self._victim(played, "lost a link")
            leading = self._up.leaderships()  # a link between two followers may carry nothing
            other = self._chance.choice([each for each in others if leading[each]] or others)
            played.did += f" to {other}"
            struck_at = self._strike(load)
            self._up.cut((victim, other))
            self._wait_until_served(load, REGIONS)
            played.times_s[DETOUR] = load.probes.longest_gap_s(REGIONS, struck_at)
            self._up.mend()
        return played

    # --- conversions ---

    def convert(self) -> Round:
        """Make a regional table strong, or a strong one regional in any of its regions."""
        return self._convert(None)

    def convert_in_fault(self) -> Round:
        """The same, while a region is killed or cut off for some seconds."""
        for within_s in STRIKE_WITHIN_S:
            played = self._convert(partial(self._disturb, within_s))
            if played.was_disturbed or played.violations or played.undecided:
                return played
        raise AssertionError("each conversion was over before its fault")

    def _convert(self, disturb: Callable[[str], str] | None) -> Round:
        was_strong, converting = len(self._replicas) > 1, self._chance.choice(self._replicas)
        if was_strong:
            leaving = [
                {"Delete": {"RegionName": name}} for name in self._replicas if name != converting
            ]
            request: dict[str, Any] = {"TableName": CONVERTED, "ReplicaUpdates": leaving}
            if self._witnesses:
                request["GlobalTableWitnessUpdates"] = [
                    {"Delete": {"RegionName": self._witnesses[0]}}
                ]
            replicas, witnesses = [converting], []
        else:
            request = strong_request(
                CONVERTED, witness=self._chance.random() < 0.3, source=converting
            )
            replicas = replica_regions(request, converting)
            witnesses = [region for region in REGIONS if region not in replicas]
        with self._round([CONVERTED], converting, self._replicas, may_be_absent=True) as (
            played,
            load,
        ):
            began = self._strike(load)
            self._up.clients[converting].update_table(**request)
            fault = disturb(converting) if disturb else ""
            played.was_disturbed = bool(fault)
            self._wait_until_placed(CONVERTED, replicas)
            played.did = (
                f"made a table {'regional in' if was_strong else 'strong from'} {converting}"
                f"{' with a witness' if witnesses else ''} in {time.monotonic() - began:.0f} s{fault}"
            )
            self._wait_until_served(load, replicas)
            if not disturb:
                played.times_s[TO_REGIONAL if was_strong else TO_STRONG] = (
                    load.probes.longest_gap_s([converting], began)
                )
                failed = Counter(
                    each.code for each in load.probes.since(converting, WRITE, began) if each.code
                )
                played.did += f"; writes failed there: {dict(failed)}" if failed else ""
            self._replicas, self._witnesses = replicas, witnesses
        return played

    def _disturb(self, within_s: float, converting: str) -> str:
        """Strike a region and say how, unless the conversion is over by then."""
        victim, is_killed = self._chance.choice(REGIONS), self._chance.random() < 0.5
        time.sleep(after_s := self._chance.uniform(0.0, within_s))
        if (
            self._up.clients[converting].describe_table(TableName=CONVERTED)["Table"]["TableStatus"]
            == "ACTIVE"
        ):
            return ""
        (self._up.kill if is_killed else self._up.cut_off)(victim)
        time.sleep(self._chance.uniform(1.0, 6.0))
        if is_killed:
            self._up.restart(victim)
        else:
            self._up.mend()
        return f"; {victim} was {'killed' if is_killed else 'cut off'} after {after_s:.1f} s"

    def _wait_until_placed(self, table: str, replicas: list[str]) -> None:
        """Wait until exactly these regions have the table, and no conversion is under way."""

        def is_placed(region: str) -> bool:
            client = self._up.clients[region]
            try:
                shown = client.describe_table(TableName=table)["Table"]
            except client.exceptions.ResourceNotFoundException:
                return region not in replicas
            if len(replicas) > 1:
                return region in replicas and is_strong(shown)
            is_regional = shown["TableStatus"] == "ACTIVE" and "MultiRegionConsistency" not in shown
            return region in replicas and is_regional

        wait_until(
            lambda: all(map(is_placed, REGIONS)), BACK_S, f"{table} is in {replicas}", POLL_S
        )

    # --- what all rounds share ---

    @contextmanager
    def _steady_round(self) -> Iterator[tuple[Round, Load]]:
        if not self._has_steady:
            self._has_steady = True
            for name in STEADY:
                self._wait_until_placed(name, list(REGIONS))
            open_accounts(self._up.endpoints[REGIONS[0]], STEADY)
        converting = self._chance.choice(REGIONS)
        with self._round(list(STEADY), converting, list(REGIONS), may_be_absent=False) as (
            played,
            load,
        ):
            yield played, load
            self._wait_until_served(load, REGIONS)
        for region in REGIONS:
            writes = load.probes.samples[region, WRITE]
            fastest_ms = 1000 * min(each.answered - each.sent for each in writes if not each.code)
            assert fastest_ms >= min(ROUND_TRIPS_MS), f"a write in {region} has met no delay"

    @contextmanager
    def _round(
        self, tables: list[str], converting: str, regions: list[str], *, may_be_absent: bool
    ) -> Iterator[tuple[Round, Load]]:
        """Run the block under load, once `regions` serve the tables. Then check what the clients saw."""
        self._number += 1
        played, seed = Round(), self._chance.randrange(1 << 30)
        endpoints = self._up.endpoints
        with Load(
            endpoints, converting, tables, self._number, seed, may_be_absent=may_be_absent
        ) as load:
            self._wait_until_served(load, regions)
            yield played, load
        self._up.check_clocks()
        found, played.undecided = load.judge()
        self._written[tables[0]] += load.probes.written
        played.violations += found + missing_writes(
            endpoints[converting], tables[0], self._written[tables[0]]
        )
        played.counts = load.counts()

    def _victim(self, played: Round, fate: str) -> tuple[str, list[str]]:
        """Choose a region, and return it with the others. Little happens when one is lost that leads nothing."""
        leaderships, any_region = self._up.leaderships(), self._chance.choice(REGIONS)
        victim = (
            max(REGIONS, key=leaderships.__getitem__) if self._chance.random() < 0.8 else any_region
        )
        played.did = (
            f"{victim}, leader of {leaderships[victim]} of {leaderships.total()} groups, {fate}"
        )
        return victim, [region for region in REGIONS if region != victim]

    def _strike(self, load: Load) -> float:
        """Let many transactions begin, so that what follows meets them in every phase. Return the time."""
        load.transactions.call_crowd()
        time.sleep(self._chance.uniform(0.0, 0.3))
        return time.monotonic()

    def _wait_until_served(self, load: Load, regions: Sequence[str]) -> None:
        now = time.monotonic()
        wait_until(
            lambda: load.probes.have_succeeded(regions, now, SUCCESSES),
            BACK_S,
            f"writes and reads succeed in {', '.join(regions)}",
            POLL_S,
        )


KINDS: Final[dict[str, Callable[[Rounds], Round]]] = {
    "convert": Rounds.convert,
    "kill-silently": Rounds.kill_silently,
    "cut-off": Rounds.cut_off,
    "convert-in-fault": Rounds.convert_in_fault,
    "kill": Rounds.kill,
    "cut-link": Rounds.cut_link,
}
"""The kinds of rounds, by their names on the command line."""
