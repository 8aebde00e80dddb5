"""What the feed records of another region's version that leaves its item as it was."""

from proto.wire.archive_messages import Archived
from storagenode.replicas.evaluation import Effect
from storagenode.replicas.log_entries import Change


def record_unchanged(effect: Effect, archived: Archived | None) -> None:
    """Give each of an effect's versions a change in an archived partition; elsewhere, only those that differ.

    Regions send each other only their own writes, so only the archive needs the others. Such a version may have
    replaced one that never came here, as when an item was made and deleted while this region was away, and a rewind
    must know that.
    """
    if archived is None:
        effect.changes = [change for change in effect.changes if not change.is_same]
        return
    written = {key for key, _, _ in effect.mutations}
    for key, _, _ in effect.versions or ():
        if key not in written:  # it deletes what is not there
            place = len(effect.mutations)
            effect.changes.append(Change(place, None, None, [], True, archived.needs_undo))
            effect.mutations.append((key, None, 0))
            if effect.index_writes is not None:
                effect.index_writes[key] = {}
