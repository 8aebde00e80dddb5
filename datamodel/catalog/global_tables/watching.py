"""How regions notice that one of them has lost time: it was restored from an older copy, or founded anew. Pure.

Each region sends numbered heartbeats to every other one that has a replica of its tables (decision 0032). Both
sides keep a setting of the catalog for that:

    watch/<region>     `Watch`, in the region that sends the heartbeats
    watched/<region>   `Watched`, in the region that stores them

    the watching region        the restored region
    OLDER    refuses writes    SWEEPING   removes items that the others have deleted
    COPYING  copies all        RECEIVING
    WELL                       WELL
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Final, TypeAlias, TypeVar

import msgspec

from datamodel.catalog.global_tables.departures import with_new_copies
from datamodel.catalog.regions import TableReplica
from datamodel.catalog.rows import NodeRow, SettingRow
from datamodel.catalog.tables.table_descriptions import TableDescription

WATCH: Final = "watch/"
WATCHED: Final = "watched/"
TAKEN_OVER: Final = "regions_taken_over"
"""Names of settings. The last has the `cluster_id` of the copy that an operator put in its original's place."""

WELL: Final = ""
OLDER: Final = "older"
COPYING: Final = "copying"
SWEEPING: Final = "sweeping"
RECEIVING: Final = "receiving"

BEATS_LATE_MAX: Final = 3
"""Maximum heartbeats by which a sender's copy of its catalog may lag.

Beyond it, it is refused until it catches up.
"""

START_SLACK_US: Final = 5_000_000
"""A storage node that has not registered yet may have started earlier than those that have."""

Settings: TypeAlias = Mapping[str, SettingRow]


class Watch(msgspec.Struct, frozen=True):
    """A region's state about another region, to which it sends heartbeats.

    Attributes:
        cluster_id: The id of the cluster that answered at its address.
        beat: The last heartbeat that the other region has stored.
        horizon_us: No deletion that is younger may be forgotten here. It stands still while the region is away.
        stage: WELL, OLDER or COPYING.
        found_ms: When it was last found to have lost time; 0: never.
    """

    cluster_id: str = ""
    beat: int = 0
    horizon_us: int = 0
    stage: str = WELL
    found_ms: int = 0


class Watched(msgspec.Struct, frozen=True):
    """A region's state about another region, from which it receives heartbeats.

    Attributes:
        beat: The last heartbeat received.
        stage: WELL, SWEEPING or RECEIVING.
        found_ms: See `Watch`.
        horizon_us: The sweep keeps younger items that no other region knows.
        table_id: The id of the table that is being swept. Those with lower ids are done.
        next_key: In that table, in hexadecimal.
        removed: Items that the sweep has deleted.
        doubtful: Older items that it has kept, because nothing shows that another region ever had them.
        beat_us: When the last heartbeat came, by this region's clock.
        resumed_us: When a storage node first started after that; 0 if none has. A copy has served since then.
    """

    beat: int = 0
    stage: str = WELL
    found_ms: int = 0
    horizon_us: int = 0
    table_id: int = 0
    next_key: str = ""
    removed: int = 0
    doubtful: int = 0
    beat_us: int = 0
    resumed_us: int = 0


State = TypeVar("State", Watch, Watched)


def state_of(row: SettingRow | None, kind: type[State]) -> State:
    """What a setting says; a blank state if there is none."""
    return kind() if row is None else msgspec.convert(dict(row.values), kind)


def states(settings: Settings, kind: type[State]) -> dict[str, State]:
    """All states of a kind, by the other region's name."""
    prefix = WATCH if kind is Watch else WATCHED
    names = sorted(name for name in settings if name.startswith(prefix))
    return {name.removeprefix(prefix): state_of(settings[name], kind) for name in names}


def next_row(name: str, row: SettingRow | None, state: Watch | Watched) -> SettingRow:
    """The setting that follows `row` and holds a state."""
    return SettingRow(name, msgspec.structs.asdict(state), 1 if row is None else row.version + 1)


def held_beat(settings: Settings, region: str) -> int:
    """Return the heartbeat number that writes to a region must carry."""
    return state_of(settings.get(WATCHED + region), Watched).beat


def is_watched(settings: Settings, region: str) -> bool:
    """Return whether another region has answered a heartbeat. Only then would its loss or restore be noticed."""
    return bool(state_of(settings.get(WATCH + region), Watch).cluster_id)


def calm_beats(settings: Settings, regions: Iterable[str]) -> dict[str, int] | None:
    """Return the last heartbeats to and from these regions, by the setting's name; None during a repair."""
    found: dict[str, Watch | Watched] = {}
    for region in regions:
        found[WATCH + region] = state_of(settings.get(WATCH + region), Watch)
        found[WATCHED + region] = state_of(settings.get(WATCHED + region), Watched)
    if any(each.stage != WELL for each in found.values()):
        return None
    return {name: each.beat for name, each in found.items() if name in settings}


def with_start(own: Watched, nodes: Iterable[NodeRow]) -> Watched:
    """Return `own` with `resumed_us` set, once a local storage node has started since the last heartbeat."""
    starts = [node.started_ms * 1000 for node in nodes if node.started_ms * 1000 > own.beat_us]
    if own.resumed_us or not own.beat_us or not starts:
        return own
    return msgspec.structs.replace(own, resumed_us=max(min(starts) - START_SLACK_US, own.beat_us))


def next_horizon(settings: Settings, region: str, now_us: int, margin_us: int) -> int:
    """Up to when this region may forget deletions for another one that has just accepted a heartbeat.

    The horizon also vouches for what this region has. So it never passes the last heartbeat that this region has
    accepted itself, and stands still while it is being repaired: a restored witness lacks what came after its copy.
    """
    known = state_of(settings.get(WATCH + region), Watch).horizon_us
    watched = states(settings, Watched)
    if any(each.stage != WELL and WATCH + name in settings for name, each in watched.items()):
        return known
    return max(known, min(now_us, watched.get(region, Watched()).beat_us) - margin_us)


def after_beat(own: Watched, theirs: Watch, cluster_id: str, now_us: int) -> tuple[Watched, bool]:
    """Return the watched region's state after a heartbeat, and whether it accepts the heartbeat.

    Args:
        own: What it has stored.
        theirs: What the watching region knows of it.
        cluster_id: Its own.
        now_us: Its wall clock.
    """
    if theirs.stage == OLDER:
        if own.found_ms < theirs.found_ms:
            # What clients have written to the copy was never sent, however old it is by now.
            horizon_us = min(theirs.horizon_us, own.resumed_us or own.beat_us)
            times = {"beat_us": own.beat_us, "resumed_us": own.resumed_us}
            own = msgspec.structs.replace(
                Watched(own.beat, SWEEPING, theirs.found_ms, horizon_us), **times
            )
        if own.stage == SWEEPING:
            return own, False
    elif own.beat < theirs.beat or theirs.cluster_id not in ("", cluster_id):
        # Nothing is stored: an answer can be lost, and the next one must say the same.
        return own, False
    elif own.stage == RECEIVING and theirs.stage == WELL:
        own = msgspec.structs.replace(own, stage=WELL)
    return msgspec.structs.replace(
        own, beat=max(own.beat, theirs.beat + 1), beat_us=now_us, resumed_us=0
    ), True


def why_refused(settings: Settings, region: str, cluster_id: str, beat: int) -> str:
    """Why a write from another region is not taken; empty if it is. Older releases show no `cluster_id`."""
    row = settings.get(WATCH + region)
    if row is None:
        return ""
    watch = state_of(row, Watch)
    if watch.stage == OLDER:
        return f"{region} was restored from an older copy, and has not removed deleted items yet"
    if cluster_id and (cluster_id != watch.cluster_id or beat < watch.beat - BEATS_LATE_MAX):
        return (
            f"the sender is a copy or an older state of the cluster that is known here as {region}"
        )
    return ""


def copied_again(table: TableDescription, region: str, cause: str, now_ms: int) -> TableDescription:
    """The next version of a table whose replica in a restored region gets all items again, or is made anew.

    Returns the table itself if that was ordered for this `cause` already, or there is no such replica.
    """
    replica = None if table.replication is None else table.replication.replica(region)
    if replica is None or replica.status not in ("ACTIVE", "CREATING"):
        return table
    noted = with_new_copies(table, cause, now_ms)
    if noted is table or noted.replication is None:
        return table
    replicas = tuple(
        TableReplica(region, "CREATING") if each is replica else each
        for each in noted.replication.replicas
    )
    return _next(table, noted, replicas)


def copied_by_all(table: TableDescription, cause: str, now_ms: int) -> TableDescription:
    """The next version of a table that all regions copy to one another; itself if they do so for this `cause`."""
    noted = with_new_copies(table, cause, now_ms)
    return table if noted is table else replace(noted, version=table.version + 1)


def swept(
    table: TableDescription, regions: tuple[str, ...], cause: str, now_ms: int
) -> TableDescription:
    """The next version of a restored region's table when it is swept; the table itself if it is that already.

    It copies all it has to the others: what it had queued before may bring a swept item back there. And it drops
    replicas that are not among the present `regions` any more, or it would have the others make them again.
    """
    noted = with_new_copies(table, cause, now_ms)
    if noted is table or noted.replication is None:
        return table
    known = noted.replication.replicas
    present = tuple(each for each in known if each.region in regions or each.status != "ACTIVE")
    return _next(table, noted, present or known)


def _next(
    table: TableDescription, noted: TableDescription, replicas: tuple[TableReplica, ...]
) -> TableDescription:
    assert noted.replication is not None, "the callers have looked"
    return replace(
        noted,
        status=noted.status if replicas == noted.replication.replicas else "UPDATING",
        replication=replace(noted.replication, replicas=replicas),
        version=table.version + 1,
    )
