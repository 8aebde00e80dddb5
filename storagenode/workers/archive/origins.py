"""What a segment says of other regions: who wrote a change and when, and how complete the partition was by then."""

from catalog.regions import region_number
from proto.wire.archive_messages import Watermark
from proto.wire.feed_messages import CAUSE_REGION, FeedRecord
from proto.wire.region_messages import RegionRule
from storagenode.engines.engine import View
from storagenode.replicas.versions import stored_version


def origin_of(
    view: View, record: FeedRecord, rule: RegionRule | None, owned: tuple[bytes, bytes]
) -> tuple[int, str] | None:
    """Return a change's entry in `Segment.foreign`; None if this region wrote it. `owned` is the partition's range.

    Feed records have no version, and replicas of all releases must store them alike. The item's present version
    stands in: it is the change's own, or a newer one. Raises `EngineFailure` and `Corruption`.
    """
    if record.cause != CAUSE_REGION:
        return None
    if rule is not None and owned[0] <= record.key < owned[1]:
        stamp_us, number = stored_version(view, record.key, rule.region)
        # An expiry has no region's number, and the stamp of the item that it removes.
        for region in rule.peers:
            if region_number(region) == number:
                return min(stamp_us, record.timestamp), region
        if number == rule.region:
            return min(stamp_us, record.timestamp), ""
    return record.timestamp, ""


class Watermarks:
    """The watermarks that a leader has been told and has yet to archive, each with its feed's position then."""

    def __init__(self) -> None:
        self._told: list[tuple[int, Watermark]] = []

    def add(self, position: int, watermark: Watermark) -> None:
        """Note one. Of those at one position two are kept, so an idle partition's list does not grow.

        The last serves later changes. The first, for as long as `written_us` stays, serves earlier ones.
        """
        here = [each for at, each in self._told[-2:] if at == position]
        if here and here[-1].complete_us >= watermark.complete_us:
            return
        if len(here) == 2 or (here and here[0].written_us == watermark.written_us):
            self._told.pop()
        self._told.append((position, watermark))

    def of_segment(self, after: int, upto: int) -> list[tuple[int, Watermark]]:
        """Return `Segment.watermarks` for the changes at the positions (after, upto]."""
        return [(max(at - after, 0), each) for at, each in self._told if at < upto]

    def drop(self, upto: int) -> None:
        """Forget those that the segments up to a position have, but for the last, which the next one repeats."""
        del self._told[: max(sum(at < upto for at, _ in self._told) - 1, 0)]
