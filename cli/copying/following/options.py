"""What the user can ask of a replicator, and the intervals at which it works."""

import argparse
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True, kw_only=True)
class Intervals:
    """A replicator's intervals, in seconds. Tests shorten them.

    Attributes:
        lease_s: How long a new replicator watches a silent one before it takes its place. It outlasts an election
            at the target, and is still a short wait after `kill -9`.
        store_s: Between two writes of the state while items arrive. A crash repeats this much work.
        idle_store_s: The same while none arrive: each write costs money if the target is AWS.
        look_s: Between two looks at the row for the switch's requests. Stopped writers wait for it.
        poll_s: Between two reads of a shard that has changes. Lambda reads four times a second.
        idle_poll_s: The same for an idle shard. At this pace AWS charges about 50 cents a month for a shard.
        list_s: Between two listings of the shards. Only a child that is listed late waits that long.
        relist_s: The same after a shard has ended, until its children are known.
        check_s: Between two checks that both tables and the stream are still the same ones.
        settle_s: How long a change may take from its acknowledgement into the stream.
        siblings_s: How long the second child of a split may be listed after the first.
        ready_lag_s: The most lag at which the replicator is ready for the switch. Records' times are whole seconds
            and idle shards are read once a second, so a replicator that keeps up shows up to two.
        retention_s: How long a stream keeps its records.
    """

    lease_s: float = 20.0
    store_s: float = 1.0
    idle_store_s: float = 5.0
    look_s: float = 0.25
    poll_s: float = 0.2
    idle_poll_s: float = 1.0
    list_s: float = 10.0
    relist_s: float = 1.0
    check_s: float = 30.0
    settle_s: float = 1.0
    siblings_s: float = 10.0
    ready_lag_s: float = 5.0
    retention_s: float = 86_400.0

    @property
    def reach_s(self) -> float:
        """How far back the stream is trusted: its retention, less ten minutes a day for clocks that differ."""
        return self.retention_s * 143 / 144


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The options of `quorate copy --follow`, named after its flags.

    Attributes:
        parallel: The number of requests to each side at a time, for each table.
        rate: The most items written in a second.
        read_units: The most read units taken from the source's table in a second. None: see `plans.scan_pace`.
        into_existing: Whether the target may have items of its own.
        overwrite: The TableIds of targets with items that are no marked copies of their sources.
        rebuild_indexes: Whether a target that may be in use can do without an index for a while.
        skip_refused: Whether an item that a side refuses is listed and passed, instead of ending the run.
        on_demand: Whether a new target table is on demand, whatever the source is.
        leave_out: The settings of the source that the target can do without.
        kms_key: The target's key, instead of the source's.
        enable_stream: Whether the source's stream may be switched on.
        export: The place of the exports to load instead of a scan.
        unfiltered: Whether the user knows that the exports have no filter.
        since: Instead of any load: the Unix time at which both tables were equal.
        is_skipping: With `since`: read the stream and store positions, but write no item. The switch does so
            before it turns round, so that the way back starts at exact positions and repeats nothing.
        ignore_late_writes: Whether a way back is followed without the watch for other writers at the target.
        overlap_s: How long before the load's moment the replay begins. It covers clocks that differ, and the
            minute around an export's time whose writes may be in it or not.
        empty_pages: The number of empty pages in a row that show that an open shard has no more records.
    """

    parallel: int = 8
    rate: int | None = None
    read_units: int | None = None
    into_existing: bool = False
    overwrite: tuple[str, ...] = ()
    rebuild_indexes: bool = False
    skip_refused: bool = False
    on_demand: bool = False
    leave_out: tuple[str, ...] = ()
    kms_key: str = ""
    enable_stream: bool = False
    export: str = ""
    unfiltered: bool = False
    since: float | None = None
    is_skipping: bool = False
    ignore_late_writes: bool = False
    overlap_s: float = 300.0
    empty_pages: int = 20
    intervals: Intervals = Intervals()


def options_of(flags: argparse.Namespace) -> Options:
    """Return the options that the flags of `quorate copy` give. A flag that is None leaves the default."""

    def given(**values: Any) -> dict[str, Any]:
        return {name: value for name, value in values.items() if value is not None}

    return Options(
        parallel=flags.parallel,
        rate=flags.rate,
        read_units=flags.read_units,
        into_existing=flags.into_existing,
        overwrite=tuple(flags.overwrite),
        rebuild_indexes=flags.rebuild_indexes,
        skip_refused=flags.skip_refused,
        on_demand=flags.on_demand,
        leave_out=tuple(flags.leave_out),
        kms_key=flags.kms_key,
        enable_stream=flags.enable_stream,
        export=flags.from_export or "",
        unfiltered=flags.unfiltered,
        ignore_late_writes=flags.ignore_late_writes,
        since=flags.since.at_ms / 1000 if flags.since else None,
        intervals=Intervals(**given(lease_s=flags.lease, retention_s=flags.stream_retention)),
        **given(overlap_s=flags.overlap, empty_pages=flags.empty_pages),
    )
