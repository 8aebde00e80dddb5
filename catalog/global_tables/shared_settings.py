"""Settings that a global table has in all regions, whichever region changes them. Pure.

A change in a region leaves the setting's new value in the table's row, with its time and the region (`noted`).
Regions give each other all that they have of these, and each keeps the newest state of every setting (`merged`):
whatever order they receive changes in, and however often, they end with the same. Then each brings its own table to
them (`aligned`), indexes as soon as the one that is in the way is gone. Where settings contradict each other,
`conflicts` says which hold.

    mode, write, max-write   billing mode; provisioned write units; the limit on demand
    read, max-read, class    the same for reads, and the table class, unless a replica has its own
    ttl                      attribute, whether it is on
    index/<name>             an index's definition; null: it was deleted
    write/<name> ...         its throughput
    key@<region>             that replica's KMS key; null: the default
    locked@<region>          why that replica's key cannot be used (`locked_replicas`); null: it can
    unprotected@<region>     that replica's TableId while it may be disassociated (`disassociation`)
    restarted@<region>       that region has asked for the others' settings (`restarts`)
    changes@<region>         that region's last changes of indexes, billing mode and time to live (`conflicts`)
    erasure:<id>             an erasure's record, and with @<region> how far that is (`catalog.erasures.sharing`)
    <setting>@<region>       of that region's replica alone; null: as all

What was never changed since there are replicas is not noted: a replica begins as a copy of its table. The stream
cannot be changed while there are replicas. Tags and protection against deletion are each replica's own.

Sources: the developer guide ("How DynamoDB global tables work", settings synchronization); which region a change
reaches, as recorded on the service in 2026 by the authors of an AWS controller (DDB-TABLE-230, 250 to 252, 294,
296).
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from hashlib import blake2b
from typing import Any, Final, NamedTuple

import msgspec

from catalog.backups.wording import time_text
from catalog.global_tables.conflicts import (
    CHANGES,
    Overruled,
    listed_changes,
    misfit,
    replaced_changes,
)
from catalog.regions import Replication, SharedSetting
from catalog.tables.encryption import KeyName, changing_to
from catalog.tables.global_index_updates import on_demand_indexes, with_indexes
from catalog.tables.table_descriptions import (
    ON_DEMAND_WARM_READ_UNITS,
    ON_DEMAND_WARM_WRITE_UNITS,
    BillingMode,
    Provisioned,
    TableDescription,
    TimeToLive,
    decreases_today,
)
from datamodel.items.global_indexes import GlobalIndex
from datamodel.items.vectors import VectorSpec

MODE: Final = "mode"
READ: Final = "read"
WRITE: Final = "write"
MAX_READ: Final = "max-read"
MAX_WRITE: Final = "max-write"
CLASS: Final = "class"
TTL: Final = "ttl"
INDEX: Final = "index"
KEY: Final = "key"
HORIZON: Final = "horizon"
ERASURE: Final = "erasure:"

OWN_FIRST: Final = frozenset((READ, MAX_READ, CLASS))
"""The settings whose replica override survives a change for all replicas. For the others the newer value wins."""

DELETED_MAX: Final = 100
"""Maximum deleted indexes that are remembered, the newest first.

A region that missed more deletions than this would bring its index back in all regions.
"""

_NULL: Final = "null"


# --- names and values ------------------------------------------------------------------------------------


def of_index(name: str, index: str | None) -> str:
    """The name of a setting of a global index; of the table, if there is none."""
    return name if index is None else f"{name}/{index}"


def of_region(name: str, region: str) -> str:
    """The name of a setting of one replica alone."""
    return f"{name}@{region}"


def setting_in(replication: Replication, name: str, region: str) -> SharedSetting | None:
    """Return the setting that applies in a region: its replica's own, or the shared one; None if never changed."""
    return _found({each.name: each for each in replication.settings}, name, region)


def value_in(replication: Replication, name: str, region: str, otherwise: Any) -> Any:
    """Return a setting's value in a region, or `otherwise` if it was never changed."""
    found = setting_in(replication, name, region)
    return otherwise if found is None else msgspec.json.decode(found.value)


def key_in(replication: Replication, region: str) -> KeyName | None:
    """Return the KMS key of a region's replica; None for the default."""
    found = setting_in(replication, KEY, region)
    return None if found is None else msgspec.json.decode(found.value, type=KeyName)


def _found(known: Mapping[str, SharedSetting], name: str, region: str) -> SharedSetting | None:
    everywhere, own = known.get(name), known.get(of_region(name, region))
    if own is not None and own.value == _NULL:
        own = None
    if own is not None and everywhere is not None and name.partition("/")[0] not in OWN_FIRST:
        own = max(own, everywhere, key=lambda each: each.rank)
    return own or everywhere


def _effective(known: Mapping[str, SharedSetting], name: str, region: str) -> Any:
    found = _found(known, name, region)
    return None if found is None else msgspec.json.decode(found.value)


def _values(table: TableDescription) -> dict[str, str]:
    """Every setting of a table as it is in its region, as JSON."""
    live = table.time_to_live
    found: dict[str, Any] = {
        MODE: table.billing_mode,
        CLASS: table.table_class,
        TTL: None if live is None else (live.attribute, live.is_enabled),
        **_throughput(table, table, None),
    }
    for index in table.global_indexes:
        if index.status != "DELETING":
            found[of_index(INDEX, index.name)] = _definition(index)
            found |= _throughput(table, index, index.name)
    return {name: msgspec.json.encode(value).decode() for name, value in found.items()}


def _throughput(table: TableDescription, part: Provisioned, index: str | None) -> dict[str, Any]:
    found = {MAX_READ: part.max_read_units, MAX_WRITE: part.max_write_units}
    if table.billing_mode == "PROVISIONED":
        found |= {READ: part.read_units, WRITE: part.write_units}
    return {of_index(name, index): value for name, value in found.items()}


def _definition(index: GlobalIndex) -> tuple[Any, ...]:
    common = index.partition_keys, index.sort_keys, index.projection, index.non_key_attributes
    return (*common, *(index.vector or ()))


# --- what was changed here -------------------------------------------------------------------------------


def noted(
    before: TableDescription, after: TableDescription, now_ms: int, *, is_own: bool = False
) -> TableDescription:
    """Return `after` with its changes recorded as shared settings; `after` itself if there are none.

    Args:
        before: The table before the change.
        after: Its next version.
        now_ms: Wall clock.
        is_own: Whether this region's replica alone changes, as when auto scaling follows local use.
    """
    replication = after.replication
    if replication is None:
        return after
    if before.kms_key != after.kms_key:
        return with_keys(after, {}, now_ms)  # a key changes alone
    old, new = _values(before), _values(after)
    changed = {name: value for name, value in new.items() if old.get(name) != value}
    if replication.legacy_ms:
        # In the legacy version each region has its own settings; those for all regions arrive by another path.
        is_own = True
        shared = (MODE, READ, WRITE, CLASS)
        changed = {name: changed[name] for name in changed if name.partition("/")[0] in shared}
    if is_own:
        scoped = {of_region(name, replication.region): value for name, value in changed.items()}
        seeds = {name: old[name] for name in changed if name in old and not replication.legacy_ms}
        return with_settings(after, scoped, now_ms, seeds)
    gone = (name for name in old if name not in new and name.startswith(f"{INDEX}/"))
    changed |= dict.fromkeys(gone, _NULL)
    known = {each.name for each in replication.settings}
    own = (of_region(name, replication.region) for name in changed)
    changed |= dict.fromkeys((name for name in own if name in known), _NULL)
    if not any(map(_is_definition, changed)):
        return with_settings(after, changed, now_ms)
    return _with_definition(before, after, changed, now_ms)


def _with_definition(
    before: TableDescription, after: TableDescription, changed: Mapping[str, str], now_ms: int
) -> TableDescription:
    """Return `after` with changes noted, among which is one of an index, the billing mode or the time to live."""
    replication = after.replication
    assert replication is not None, "only global tables share settings"
    known = {each.name: each for each in replication.settings}
    # What was overruled must not come into force by surprise, now that what was in its way goes.
    still = {each.name for each in _definition_of(with_settings(after, changed, now_ms)).overruled}
    values = _values(after)
    ended = {
        name: values.get(name, _NULL)
        for name, *_ in _definition_of(before).overruled
        if name not in (*still, *changed) and values.get(name) != known[name].value
    }
    changed = {**changed, **ended}
    # A new index is younger than all that this region knows, whatever the clocks say.
    is_new = any(_is_index(name) and value != _NULL for name, value in changed.items())
    earlier = (name for name in known if name in changed or (is_new and _is_index(name)))
    time_ms = max([now_ms, *(known[name].changed_ms + 1 for name in earlier)])
    listed = {name: value for name, value in changed.items() if _is_definition(name)}
    changes = {CHANGES + replication.region: listed_changes(replication, listed, time_ms, ended)}
    return with_settings(with_settings(after, changed, time_ms), changes, now_ms)


def with_keys(
    table: TableDescription, others: Mapping[str, KeyName | None], now_ms: int
) -> TableDescription:
    """Return a global table with its own KMS key recorded, and those of other regions' replicas."""
    replication = table.replication
    assert replication is not None, "only global tables share settings"
    changed = {
        of_region(KEY, region): msgspec.json.encode(key).decode()
        for region, key in {**others, replication.region: table.kms_key}.items()
        if key != key_in(replication, region)
    }
    return with_settings(table, changed, now_ms)


def with_settings(
    table: TableDescription,
    changed: Mapping[str, str],
    now_ms: int,
    seeds: Mapping[str, str] | None = None,
) -> TableDescription:
    """The table with settings noted as changed now, in its region; itself if there are none.

    Args:
        table: It has replicas.
        changed: Values as JSON, by name.
        now_ms: Wall clock.
        seeds: What settings of all replicas were before some got their own, for those that nobody ever changed.
    """
    replication = table.replication
    assert replication is not None, "only global tables share settings"
    if not changed:
        return table
    known = {each.name: each for each in replication.settings}
    # Later than all that they replace, whatever the clocks say.
    time_ms = max([now_ms, *(known[name].changed_ms + 1 for name in changed if name in known)])
    known |= {
        name: SharedSetting(name, value, 0, "")
        for name, value in (seeds or {}).items()
        if name not in known
    }
    known |= {
        name: SharedSetting(name, value, time_ms, replication.region)
        for name, value in changed.items()
    }
    return replace(table, replication=replace(replication, settings=_kept(known.values())))


# --- what others have changed ----------------------------------------------------------------------------


def merged(
    ours: Iterable[SharedSetting], theirs: Iterable[SharedSetting]
) -> tuple[SharedSetting, ...]:
    """The newest state of each setting that one of two regions knows."""
    newest: dict[str, SharedSetting] = {}
    for each in (*ours, *theirs):
        known = newest.get(each.name)
        if known is None or known.rank < each.rank:
            newest[each.name] = each
    return _kept(newest.values())


def settings_digest(replication: Replication) -> bytes:
    """Return a digest of all settings, the members too. Regions whose digests differ exchange their settings."""
    return blake2b(msgspec.json.encode(replication.settings), digest_size=8).digest()


def _kept(settings: Iterable[SharedSetting]) -> tuple[SharedSetting, ...]:
    """Return the settings by name, without those of deleted indexes, the oldest deletions and old erasures."""
    found = {each.name: each for each in settings}
    deleted = [each for name, each in found.items() if _is_index(name) and each.value == _NULL]
    names = {each.name.partition("/")[2] for each in deleted}
    forgotten = sorted(deleted, key=lambda each: each.rank, reverse=True)[DELETED_MAX:]
    for each in (*forgotten, *_old_erasures(found)):
        del found[each.name]
    return tuple(
        found[name]
        for name in sorted(found)
        if _is_index(name) or name.partition("/")[2].partition("@")[0] not in names
    )


def _old_erasures(found: Mapping[str, SharedSetting]) -> list[SharedSetting]:
    """Return the settings of the erasures that last changed before the horizon. No older replica can rejoin."""
    horizon_ms = found[HORIZON].changed_ms if HORIZON in found else 0
    entries = [each for name, each in found.items() if name.startswith(ERASURE)]
    young = {each.name.partition("@")[0] for each in entries if each.changed_ms >= horizon_ms}
    return [each for each in entries if each.name.partition("@")[0] not in young]


def _is_index(name: str) -> bool:
    return name.startswith(f"{INDEX}/")


def _is_definition(name: str) -> bool:
    return name in (MODE, TTL) or _is_index(name)


# --- the definition that the settings give ---------------------------------------------------------------


class _Definition(NamedTuple):
    """A definition that CreateTable would accept, and the settings that it goes against.

    Attributes:
        mode: The billing mode.
        indexes: Each index that somebody made or deleted, by name, the oldest first; None if it shall not exist.
        overruled: The settings that do not hold.
    """

    mode: BillingMode
    indexes: Mapping[str, GlobalIndex | None]
    overruled: list[Overruled]


def _definition_of(table: TableDescription) -> _Definition:
    """Apply the rule of `conflicts` to a table's settings."""
    replication = table.replication
    if replication is None:
        return _Definition(table.billing_mode, {}, [])
    known = {each.name: each for each in replication.settings}
    # An index without a setting is older than the replicas, so every region has it.
    admitted = [
        each
        for each in table.global_indexes
        if each.status != "DELETING" and of_index(INDEX, each.name) not in known
    ]
    indexes: dict[str, GlobalIndex | None] = {}
    lost = []
    settings = (each for each in replication.settings if _is_index(each.name))
    for each in sorted(settings, key=lambda each: (each.rank, each.name)):
        name = each.name.partition("/")[2]
        indexes[name] = None
        if each.value == _NULL:
            continue
        index = _decoded(name, each.value)
        if reason := misfit(table, admitted, index):
            lost.append(Overruled(each.name, each.region, each.changed_ms, reason))
        else:
            indexes[name] = index
            admitted.append(index)
    mode = _effective(known, MODE, replication.region) or table.billing_mode
    vector = next((each for each in admitted if each.vector is not None), None)
    if vector is not None and mode == "PROVISIONED":
        mode = "PAY_PER_REQUEST"
        if asked := _found(known, MODE, replication.region):
            reason = f"the vector index {vector.name} needs PAY_PER_REQUEST"
            lost.append(Overruled(MODE, asked.region, asked.changed_ms, reason))
    return _Definition(mode, indexes, lost)


def _decoded(name: str, value: str) -> GlobalIndex:
    """Return the index of a setting's value, without a number and without throughput."""
    partition_keys, sort_keys, projection, attributes, *vector = msgspec.json.decode(value)
    return GlobalIndex(
        name,
        0,
        tuple((key, kind) for key, kind in partition_keys),
        tuple((key, kind) for key, kind in sort_keys),
        projection,
        tuple(attributes),
        is_added=True,
        vector=msgspec.convert(vector, VectorSpec) if vector else None,
    )


def overruled_changes(table: TableDescription) -> list[str]:
    """Return a sentence for each change of a table's definition that was lost to one in another region."""
    if table.replication is None:
        return []
    return [
        f"{table.name}: the change of {_subject(name)} in {region} at {time_text(changed_ms)} "
        f"was overruled: {reason}"
        for name, region, changed_ms, reason in (
            *_definition_of(table).overruled,
            *replaced_changes(table.replication),
        )
    ]


def _subject(name: str) -> str:
    if _is_index(name):
        return f"the index {name.partition('/')[2]}"
    return "the billing mode" if name == MODE else "the time to live"


# --- bringing a table to its settings --------------------------------------------------------------------


def aligned(table: TableDescription, now_ms: int) -> TableDescription:
    """Apply the shared settings to a table as far as is possible now; return it itself if nothing changes.

    The version stays. This region's quotas are not checked: the region that has decided has asked for them.
    """
    if table.replication is None or not table.replication.settings:
        return table
    changed = with_throughput(table, now_ms)
    if table.status not in ("ACTIVE", "UPDATING"):
        return table
    changed = _with_key(_with_indexes(_with_time_to_live(changed, now_ms)))
    return table if changed == table else changed


def as_in_region(table: TableDescription, region: str, now_ms: int) -> TableDescription:
    """Return a global table with the throughput that its settings give the replica in a region."""
    assert table.replication is not None, "it is a global table"
    there = replace(table, replication=replace(table.replication, region=region))
    return replace(with_throughput(there, now_ms), replication=table.replication)


def is_aligned(table: TableDescription) -> bool:
    """Whether no index has to be created, deleted or replaced, and the billing mode waits for none."""
    definition = _definition_of(table)
    return table.billing_mode == definition.mode and all(
        wanted is None if (index := table.global_index(name)) is None else _is_as(index, wanted)
        for name, wanted in definition.indexes.items()
    )


def with_throughput(table: TableDescription, now_ms: int) -> TableDescription:
    """The table with the billing mode, the throughput and the class that its settings say."""
    replication = table.replication
    if replication is None:
        return table
    region = replication.region
    known = {each.name: each for each in replication.settings}
    # A vector index that is to go keeps the table on demand until it is gone.
    mode = "PAY_PER_REQUEST" if table.vector_indexes else _definition_of(table).mode
    if mode != table.billing_mode and mode == "PAY_PER_REQUEST":
        table = replace(
            table,
            billing_mode=mode,
            read_units=0,
            write_units=0,
            on_demand_since_ms=now_ms,
            warm_read_units=max(table.warm_read_units, ON_DEMAND_WARM_READ_UNITS),
            warm_write_units=max(table.warm_write_units, ON_DEMAND_WARM_WRITE_UNITS),
            global_indexes=on_demand_indexes(table),
        )
    elif mode != table.billing_mode:
        table = replace(table, billing_mode=mode)
    if CLASS in known or of_region(CLASS, region) in known:
        table_class = _effective(known, CLASS, region)
        if table_class != table.table_class:
            table = replace(table, table_class=table_class, table_class_ms=now_ms)
    table = replace(table, **_units(known, region, table, table, None, now_ms))
    indexes = tuple(
        replace(index, **_units(known, region, table, index, index.name, now_ms))
        for index in table.global_indexes
    )
    return replace(table, global_indexes=indexes)


def _units(
    known: Mapping[str, SharedSetting],
    region: str,
    table: TableDescription,
    part: Provisioned,
    index: str | None,
    now_ms: int,
) -> dict[str, Any]:
    """What changes in the throughput of a table or an index, as members of its description."""

    def wanted(name: str, current: int | None) -> int | None:
        name = of_index(name, index)
        if name not in known and of_region(name, region) not in known:
            return current
        found: int | None = _effective(known, name, region)
        return found

    changed: dict[str, Any] = {
        "max_read_units": wanted(MAX_READ, part.max_read_units),
        "max_write_units": wanted(MAX_WRITE, part.max_write_units),
    }
    if table.billing_mode == "PAY_PER_REQUEST":
        return changed
    # An index that was made on demand, while another region provisioned the table, has the table's units until
    # it gets its own. With fewer it would throttle the table's writes.
    default = table if of_index(INDEX, index) in known else part
    read = wanted(READ, default.read_units) or default.read_units or 1
    write = wanted(WRITE, default.write_units) or default.write_units or 1
    changed |= {
        "read_units": read,
        "write_units": write,
        "warm_read_units": max(part.warm_read_units, read),
        "warm_write_units": max(part.warm_write_units, write),
        "max_read_units": None,
        "max_write_units": None,
    }
    if not part.read_units:  # it was on demand: that is no increase
        return changed
    if read > part.read_units or write > part.write_units:
        changed["increased_ms"] = now_ms
    if read < part.read_units or write < part.write_units:
        changed |= {"decreased_ms": now_ms, "decreases": decreases_today(part, now_ms) + 1}
    return changed


def _with_key(table: TableDescription) -> TableDescription:
    assert table.replication is not None, "it has settings"
    wanted = key_in(table.replication, table.replication.region)
    if wanted in (None, table.kms_key):  # only a region itself goes back to the default
        return table
    return replace(table, encryption=changing_to(wanted, table.encryption))


def _with_time_to_live(table: TableDescription, now_ms: int) -> TableDescription:
    assert table.replication is not None, "it has settings"
    wanted = table.replication.setting(TTL)
    live = table.time_to_live
    if wanted is None or (live is not None and [live.attribute, live.is_enabled] == wanted):
        return table
    attribute, is_enabled = wanted
    return replace(
        table,
        time_to_live=TimeToLive(attribute, is_enabled, True, now_ms),
        rules_version=table.rules_version + 1,
    )


def _with_indexes(table: TableDescription) -> TableDescription:
    """The table with those indexes going that it should not have, and with the missing ones that fit already."""
    definition = _definition_of(table)
    for name, wanted in definition.indexes.items():
        index = table.global_index(name)
        if index is None:
            if wanted is not None and not misfit(table, table.global_indexes, wanted):
                table = _with_index(table, wanted)
        elif not _is_as(index, wanted) and (index.status == "ACTIVE" or index.is_backfilling):
            gone = replace(index, status="DELETING", is_backfilling=False)
            table = replace(
                table.with_global_index(gone),
                rules_version=table.rules_version + 1,
                status="UPDATING",
            )
    # Release 1.0.0rc1 could leave an attribute with the type that a deleted index had given it.
    return with_indexes(table, table.global_indexes)


def _with_index(table: TableDescription, index: GlobalIndex) -> TableDescription:
    replication = table.replication
    assert replication is not None, "it has settings"
    if table.billing_mode == "PAY_PER_REQUEST":
        index = replace(
            index,
            warm_read_units=ON_DEMAND_WARM_READ_UNITS,
            warm_write_units=ON_DEMAND_WARM_WRITE_UNITS,
        )
    known = {each.name: each for each in replication.settings}
    units = _units(known, replication.region, table, index, index.name, 0)
    index = replace(index, number=table.next_index_number, **units)
    return replace(
        with_indexes(table, (*table.global_indexes, index)),
        next_index_number=index.number + 1,
        rules_version=table.rules_version + 1,
        status="UPDATING",
    )


def _is_as(index: GlobalIndex, wanted: GlobalIndex | None) -> bool:
    return (
        wanted is not None
        and index.status != "DELETING"
        and _definition(index) == _definition(wanted)
    )
