"""Leaves only notes of copies in today's form (`snapshots.installing`), and only true ones.

Releases up to 0.17.6 noted under `INSTALLING` that a staging file was replacing a replica's state. Such a replica
has no state, which today's note says as well. The next step then reads the file.

Those releases ignore today's note. Where that would be wrong, 1.0.0rc1 added the *guard*: a note of their kind,
without ranges, for which they refuse to start. It gave a blank replica none. So a note without a guard is true only
while its replica is blank: otherwise one of those releases has filled the replica since.
"""

from collections.abc import Mapping
from contextlib import closing

import msgspec

from raft.group import BLANK_INDEX, GroupId, RecoveredGroup
from storagenode.engines.engine import (
    DATA,
    INSTALLING,
    REMOVING,
    Engine,
    Mutation,
    Range,
    group_key,
    group_of_key,
)
from storagenode.replicas.log_entries import decode_state
from storagenode.snapshots.installing import (
    NOTE_VERSION,
    Note,
    stored_notes,
    with_note,
    without_notes,
)
from storagenode.snapshots.snapshots import END, without


class _Installing(msgspec.Struct, array_like=True, frozen=True):
    """A file's content is replacing these ranges of the engine."""

    file: str
    ranges: list[Range]


def convert_copy_notes(engine: Engine, living: Mapping[GroupId, RecoveredGroup]) -> None:
    """Replace or delete the notes, in one durable batch."""
    with closing(engine.iterate(INSTALLING, INSTALLING + END)) as stored:
        older = {
            GroupId(group_of_key(key)): msgspec.msgpack.decode(value, type=_Installing)
            for key, value in stored
        }
    batch: list[Mutation] = []
    for group in sorted(stored_notes(engine).keys() - older.keys()):
        if group in living and living[group].checkpoint_index != BLANK_INDEX:
            batch += without_notes(group)
    for group, installing in older.items():
        if installing.ranges:
            batch += _converted(group, installing, living)
    if batch:
        engine.write(batch, sync=True)


def _converted(
    group: GroupId, installing: _Installing, living: Mapping[GroupId, RecoveredGroup]
) -> list[Mutation]:
    first, behind = max(each for each in installing.ranges if each[0].startswith(DATA))
    # The note outlasted its installation for a moment, in which another replica may have got some of its keys.
    others = (decode_state(each.checkpoint_state) for key, each in living.items() if key != group)
    left = without([(first[len(DATA) :], behind[len(DATA) :])], ((s.start, s.end) for s in others))
    if group in living:
        own = living[group]
        end = left[0][1] if left else decode_state(own.checkpoint_state).end
        return with_note(group, Note(NOTE_VERSION, own.replica_id, end))
    removal = [(group_key(REMOVING, group), msgspec.msgpack.encode(each)) for each in left[:1]]
    return [*removal, *without_notes(group)]
