"""What the feed records of another region's version that leaves its item as it was."""

from storagenode.feed.feed_state import FeedState
from storagenode.replicas.evaluation import Effect
from storagenode.replicas.log_entries import Change


def record_unchanged(effect: Effect, feed: FeedState) -> None:
    """Give each of an effect's versions a change in an archived or copied partition; else those that differ.

    Regions send each other only their own writes, so no sender needs the others. A copy must have every version.
    And such a version may have replaced one that never came here, as when an item was made and deleted while this
    region was away, and a rewind must know that.
    """
    if feed.archived is None and not (feed.rules is not None and feed.rules.is_copied):
        effect.changes = [change for change in effect.changes if not change.is_same]
        return
    written = {key for key, _, _ in effect.mutations}
    for key, _, _ in effect.versions or ():
        if key not in written:  # it deletes what is not there
            place = len(effect.mutations)
            effect.changes.append(Change(place, None, None, [], True, feed.needs_undo))
            effect.mutations.append((key, None, 0))
            if effect.index_writes is not None:
                effect.index_writes[key] = {}
