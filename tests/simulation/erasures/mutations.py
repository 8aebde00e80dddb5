"""Planted bugs of erasures, which the simulator must find."""

from dataclasses import replace

from admin.control.erasures.eraser import Eraser
from catalog.erasures import rows
from router.regions import pulls
from storagenode.replicas.leading import versions
from storagenode.replicas.leading.erased_versions import ErasedVersions
from storagenode.workers.regions import sender
from tests.simulation.erasures import scenes
from tests.simulation.patching import Patch, no, nothing, rewritten
from tests.simulation.planted import Harm

_of_past = rows.of_past

MUTATIONS: dict[str, list[Patch]] = {
    "a past is filtered by its table's name": [
        (rows, "is_own_past", lambda row, name, _: row.table_name == name)
    ],
    "an ancestor is covered past the fork": [
        (rows, "of_past", lambda row, past: _of_past(row, replace(past, until_us=row.at_us)))
    ],
    "the time is raised at the end": [
        rewritten(Eraser, "_settle", "is_global and not row.is_exact", "is_global"),
        rewritten(Eraser, "_end_sweep", "if table.replication is None else _ended", ""),
        rewritten(Eraser, "_with_news", "found.is_swept and", "False and"),
    ],
    "an erased version that arrives is stored": [
        (ErasedVersions, "drops", no),
        (versions, "must_wait", no),
    ],
    "an erased version is deleted, not retracted": [(ErasedVersions, "retraction", nothing)],
    "a restored region makes no further cut": [(Eraser, "_regained", lambda _, row, __: row)],
    "a restored region withholds nothing": [
        (each, "without_withheld", lambda _, versions: list(versions)) for each in (pulls, sender)
    ],
}

_BACK_AFTER_A_SET_BACK = Harm("erased-item-back", script=scenes.set_back("a"), has_store=False)
HARMS = {
    "a past is filtered by its table's name": Harm("item-missing", script=scenes.name_used_again),
    "an ancestor is covered past the fork": Harm(
        "item-missing", script=scenes.ancestor_written_after_the_fork
    ),
    "the time is raised at the end": Harm("item-missing", script=scenes.away),
    "an erased version that arrives is stored": Harm("erased-item-back", script=scenes.away),
    "an erased version is deleted, not retracted": Harm("item-missing", script=scenes.away),
    "a restored region makes no further cut": _BACK_AFTER_A_SET_BACK,
    "a restored region withholds nothing": _BACK_AFTER_A_SET_BACK,
}
