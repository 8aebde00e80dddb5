"""How many bytes of changes a partition keeps while the backup store is away."""

from unittest import mock

import pytest

from proto.wire.archive_messages import Archived
from storagenode.engines.engine import FEED
from storagenode.feed.holds import BACKLOG_BYTES_TIGHT
from storagenode.workers.archive.archiver import BACKLOG_BYTES_MAX, _Archive

FEEDS = 10 << 30


@pytest.mark.parametrize(
    ("room", "limit"),
    [(None, BACKLOG_BYTES_MAX), (FEEDS, BACKLOG_BYTES_MAX), (FEEDS - 1, BACKLOG_BYTES_TIGHT)],
)
@pytest.mark.parametrize("excess", [0, 1])
def test_the_limit_follows_the_room_on_the_disk(room, limit, excess):
    engine = mock.Mock(
        approximate_size_bytes=lambda start, _: FEEDS if start == FEED else limit + excess
    )
    dependencies = mock.Mock(engine=engine, backlog_max=100, room_bytes=lambda: room)
    archive = _Archive(dependencies, mock.Mock(group_id=7, feed_position=5), Archived("folder"))
    assert not archive._is_too_far_behind(), "a store that answers gets all changes"
    archive._trouble = "the store is away"
    assert archive._is_too_far_behind() == bool(excess)
