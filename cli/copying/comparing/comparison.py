"""Compares two tables: all their items, a sample, or the items with given keys.

Each table is scanned once, in whatever order and segments it has. Keys for which the scans saw the same item are
equal. The others are suspects, because either scan may have passed a key before a write and the other after it.
Suspects are examined in groups of bounded size, so memory depends neither on the tables nor on the number of
differences.

"Equal" thus means: for every key, both tables had the same item, or none, at some time during the comparison.
"""

import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from itertools import islice
from typing import Final

import msgspec

from cli.base.failures import CommandFailed
from cli.base.progress import ProgressLine
from cli.client.definitions import Members
from cli.client.endpoints import Endpoint, Refused
from cli.client.replicator_state import identity_of, is_one_table
from cli.client.scanning import in_parallel
from cli.client.tables import check_same_table, time_to_live
from cli.copying.comparing import sampling
from cli.copying.comparing.canonical import differing_paths
from cli.copying.comparing.digests import UNKNOWN, Digests, Side, Sum
from cli.copying.comparing.lags import DEFAULT_LAG_S, FixedLag, Lag, ReplicatorsLag
from cli.copying.comparing.reading import Table
from cli.copying.comparing.repairing import repair
from cli.copying.comparing.replicators import Replicators
from cli.copying.comparing.results import (
    DIFFERENCES,
    PATH_LENGTH_MAX,
    PATHS_MAX,
    Finding,
    Kind,
    Result,
)
from cli.copying.comparing.suspects import Examiner
from datamodel.plurals import counted

GROUP_BYTES: Final = 16 << 20
"""Memory for a group of suspects, which is about 20,000 short keys. Each group waits for the lag once."""
_SUSPECT_BYTES: Final = 800
"""What Python needs to examine one suspect, without its key's own bytes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The options of a comparison.

    Attributes:
        parallel: The number of requests at a time on each side.
        rate: The most items a second that are read on each side.
        read_units: The most read units a second that are used on each side.
        is_sparing: Whether reads without `read_units` keep the pace of a replicator's scan, which leaves most of a
            table's capacity to its application. Otherwise they have no limit.
        lag_s: How long a write takes to reach the other table. None asks the replicator's state. With 0 nothing is
            on its way, so suspects are read once and nothing waits.
        repairs: Whether the target is repaired.
        demand_consent: Called before a repair that no replicator justifies, and before one first deletes from a
            table. It gets the loss, the most items that the whole repair can change, and whether a replicator fills
            the target. It may raise `CommandFailed`.
        expiries: The attributes of the two tables' time to live, if the caller knows them.
        gets_time_to_live: Whether the target is about to get the source's time to live, as in a switch. An item
            that the source has already deleted by it then counts as expired.
    """

    parallel: int = 8
    rate: int | None = None
    read_units: int | None = None
    is_sparing: bool = False
    lag_s: float | None = None
    repairs: bool = False
    demand_consent: Callable[[str, int, bool], None] = lambda *_: None
    expiries: tuple[str, str] | None = None
    gets_time_to_live: bool = False


class Comparison:
    """The comparison of one pair of tables. All methods raise `CommandFailed` or `Stopped`.

    A failure among parallel reads sets the endpoints' stop events.

    Attributes:
        result: What the latest comparison has found, also if it then failed.
    """

    def __init__(
        self,
        source: Endpoint,
        target: Endpoint,
        names: tuple[str, str],
        options: Options,
        progress: ProgressLine | None = None,
    ) -> None:
        """Inspect both sides, and read no item. `names` are the table's two names."""
        self._source, self._target = (
            Table(side, name, options.rate, options.read_units, is_sparing=options.is_sparing)
            for side, name in zip((source, target), names, strict=True)
        )
        self._tables = self._source, self._target
        self._endpoints = source, target
        self._check_tables()
        self.result = Result(names)
        self._options = options
        self._progress = progress
        self._timing = source.timing
        self._lock = threading.Lock()
        self._scanned, self._examined = [0, 0], 0
        self._replicators = Replicators(*self._tables)
        if options.repairs:
            self._replicators.check_repair()
            self._replicators.check_marks()
        self._lag = self._chosen_lag()
        self._expiries = options.expiries or (
            expiry_attribute_if_told(source, names[0]),
            expiry_attribute_if_told(target, names[1]),
        )
        self._may_write = self._may_delete = False
        source_expiry, target_expiry = self._expiries
        coming = target_expiry or (source_expiry if options.gets_time_to_live else "")
        # The target cannot have deleted an item by a time to live that it is only about to get.
        excuses = self._expiries, (source_expiry, coming)
        self._examiner = Examiner(self._tables, self._lag, excuses, options.parallel)

    def of_tables(self) -> Result:
        """Compare all items."""
        parallel = self._options.parallel
        with self._begin() as digests:

            def scan(task: tuple[Side, int]) -> None:
                side, segment = task
                for page in self._tables[side].scan(segment, parallel, parallel):
                    self._add(digests, side, page)

            self._scan_both(scan)
            return self._conclude(digests)

    def are_spelled_alike(self) -> bool:
        """Return whether a scan of each table returns the same items, byte for byte. No item is decoded.

        True proves what the verdict "equal" does. False proves nothing, and leaves the work to `of_tables`.
        """
        parallel = self._options.parallel
        sums = (first := Sum()), first.fresh()

        def scan(task: tuple[Side, int]) -> None:
            side, segment = task
            for page in self._tables[side].texts(segment, parallel, parallel):
                sums[side].add(page)

        self._scan_both(scan)
        return sums[Side.SOURCE].value == sums[Side.TARGET].value

    def of_sample(self, items: int) -> Result:
        """Compare about `items` items of the source with the target, and as many of the target with the source.

        The keys that a replicator has skipped are always among them.
        """
        parallel, uniform = self._options.parallel, self._timing.uniform
        item_count = max(each.description.get("ItemCount") or 0 for each in self._tables)
        count = sampling.segment_count(item_count, items, uniform)
        segments = [sampling.shuffled(count, uniform) for _ in Side]
        with self._begin() as digests:

            def scan(side: Side) -> None:
                while self._scanned[side] < items:
                    with self._lock:
                        segment = next(segments[side], None)
                    if segment is None:
                        return
                    most = min(items, sampling.SEGMENT_ITEMS_MAX)
                    for page in self._tables[side].scan(segment, count, parallel, most):
                        self._add(digests, side, page)

            self.result.is_sample = True
            in_parallel(scan, [*Side] * parallel, 2 * parallel, self._endpoints)
            self._suspect(digests, self._replicators.skipped_keys())
            return self._conclude(digests)

    def of_keys(self, keys: Iterable[Members]) -> Result:
        """Compare the items with these keys, which are in DynamoDB's JSON and may be repeated."""
        with self._begin() as digests:
            self._suspect(digests, keys)
            return self._conclude(digests)

    def _suspect(self, digests: Digests, keys: Iterable[Members]) -> None:
        digests.add((Side.SOURCE, self._source.key_of(key), UNKNOWN) for key in keys)

    def _scan_both(self, scan: Callable[[tuple[Side, int]], None]) -> None:
        tasks = [(side, segment) for segment in range(self._options.parallel) for side in Side]
        in_parallel(scan, tasks, len(tasks), self._endpoints)
        for table in self._tables:
            check_same_table(table.endpoint, table.description)

    def _check_tables(self) -> None:
        source, target = self._tables
        if list(source.keys.items()) != list(target.keys.items()):
            raise CommandFailed(
                f"{target.name} at {target.endpoint.url} has the keys {target.keys}, not {source.keys}"
            )
        one, other = (identity_of(each.endpoint.url, each.description) for each in self._tables)
        if is_one_table(one, other):
            raise CommandFailed(f"--from and --to lead to the same table, {source.name}")

    def _chosen_lag(self) -> Lag | None:
        lag_s = self._options.lag_s
        if lag_s is None:
            return self._replicators.lag() or FixedLag(DEFAULT_LAG_S, self._timing)
        return FixedLag(lag_s, self._timing) if lag_s else None

    def _begin(self) -> "closing[Digests]":
        self.result = Result(self.result.names)
        self._scanned, self._examined = [0, 0], 0
        source_expiry, target_expiry = self._expiries
        if target_expiry not in ("", source_expiry):
            self.result.notes.append(
                f"the target's time to live, by {target_expiry!r}, deletes items that the source keeps"
            )
        return closing(Digests())

    def _add(self, digests: Digests, side: Side, page: Iterable[tuple[bytes, bytes]]) -> None:
        entries = [(side, key, digest) for key, digest in page]
        digests.add(entries)
        with self._lock:
            self._scanned[side] += len(entries)
            source, target = self._scanned
            self._tell(f"{source} items read at the source, {target} at the target")

    def _conclude(self, digests: Digests) -> Result:
        result = self.result
        for group in _groups(self._suspects(digests)):
            self._settle(group, digests)
            self._tell(f"{result.compared} items compared, {result.different} of them differ")
        if isinstance(self._lag, ReplicatorsLag) and self._lag.has_stopped:
            result.notes.append("the follower of this table is not running")
        result.findings.sort(key=lambda each: msgspec.json.encode(each.key))
        return result

    def _suspects(self, digests: Digests) -> Iterator[bytes]:
        for pair in digests.pairs():
            if pair.is_equal:
                self.result.counts[Kind.EQUAL] += 1
            else:
                yield pair.key

    def _settle(self, keys: Sequence[bytes], digests: Digests) -> None:
        """Examine a group of suspects, repair them if that is wanted, and add them to the result."""
        kinds = self._examiner.examine(keys)
        self._check_refused(keys, digests)
        self._examined += len(keys)
        self.result.counts.update(kinds.values())
        findings = self._name(kinds)
        differing = {key: kind for key, kind in kinds.items() if kind in DIFFERENCES}
        if not (self._options.repairs and differing):
            return
        self._demand_consent(digests)
        self._replicators.check_repair()  # again, because a switch may have happened during the scans
        guard = self._replicators.guard_repair
        refusals = repair(self._source, self._target, differing, self._options.parallel, guard)
        for key, kind in self._examiner.examine(list(differing)).items():
            self.result.counts[differing[key]] -= 1
            self.result.counts[kind] += 1
            is_repaired = kind in (Kind.EQUAL, Kind.EXPIRED)
            self.result.repaired += is_repaired
            if key in findings:
                findings[key].is_repaired = is_repaired
                findings[key].refusal = "" if is_repaired else refusals.get(key, "")

    def _check_refused(self, keys: Sequence[bytes], digests: Digests) -> None:
        """Raise if a side refuses to read a key that it may well have: its scan had it, or both sides refuse."""
        if not any(key in table.refused for table in self._tables for key in keys):
            return
        for pair in digests.pairs():
            is_refused_by_both = all(pair.key in table.refused for table in self._tables)
            for table, digest in zip(self._tables, (pair.source, pair.target), strict=True):
                if pair.key in table.refused and (digest or is_refused_by_both):
                    raise CommandFailed(
                        f"{table.endpoint.url} refuses to read the item {pair.key.decode()} of {table.name}:"
                        f" {table.refused[pair.key]}"
                    )

    def _demand_consent(self, digests: Digests) -> None:
        """Only a replicator proves which side is the copy, and not even that its further items are worthless."""
        result, target = self.result, self._target
        deletes = bool(result.counts[Kind.EXTRA]) and not self._may_delete
        if self._may_write and not deletes:
            return
        is_followed = self._replicators.is_target_filled()
        if deletes or not is_followed:
            # Each suspect that has not been examined yet may differ too.
            waiting = sum(not pair.is_equal for pair in digests.pairs()) - self._examined
            items = result.different + result.repaired + waiting
            loss = (
                f"the repair changes {'up to ' * bool(waiting)}{counted(items, 'item')} of {target.name} at"
                f" {target.endpoint.url}, where {self._scanned[Side.TARGET]:,} were read"
            )
            if deletes:
                loss += (
                    f". It deletes at least {result.counts[Kind.EXTRA]:,}, which the source lacks"
                )
            else:
                loss += ". It overwrites or brings back items of what may be the newer table"
            self._options.demand_consent(loss, items, is_followed)
            self._may_delete = True
        self._may_write = True

    def _name(self, kinds: dict[bytes, Kind]) -> dict[bytes, Finding]:
        """Add findings to the result while it has room, and return the new ones."""
        findings: dict[bytes, Finding] = {}
        full = {Kind.EQUAL, Kind.EXPIRED}
        for key, kind in kinds.items():
            if kind not in full and self.result.has_room_for(kind):
                findings[key] = Finding(msgspec.json.decode(key), kind)
                self.result.findings.append(findings[key])
            else:
                full.add(kind)

        def name_attributes(key: bytes) -> None:
            # Looks keep only digests, so the items are read once more.
            one, other = (table.get_one(key) or {} for table in self._tables)
            paths = list(islice(differing_paths(one, other), PATHS_MAX + 1))
            findings[key].attributes = [path[:PATH_LENGTH_MAX] for path in paths[:PATHS_MAX]]
            findings[key].has_more_attributes = len(paths) > PATHS_MAX

        both = [key for key, finding in findings.items() if finding.kind is Kind.DIFFERS]
        in_parallel(name_attributes, both, self._options.parallel, self._endpoints)
        return findings

    def _tell(self, text: str) -> None:
        if self._progress is not None:
            if limits := [each.default_units for each in self._tables if each.default_units]:
                text += f" (--read-units is {min(limits)})"
            self._progress.show(f"{self._target.name}: {text}")


def _groups(keys: Iterable[bytes]) -> Iterator[list[bytes]]:
    group: list[bytes] = []
    size = 0
    for key in keys:
        group.append(key)
        size += _SUSPECT_BYTES + len(key)
        if size >= GROUP_BYTES:
            yield group
            group, size = [], 0
    if group:
        yield group


def expiry_attribute_if_told(endpoint: Endpoint, name: str) -> str:
    """Return the attribute of a table's time to live; empty if that is off, or the endpoint does not tell."""
    try:
        return str(time_to_live(endpoint, name).get("AttributeName", ""))
    except Refused:
        return ""  # then no item is excused as expired, which errs on the safe side
