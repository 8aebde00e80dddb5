"""A round of an archive can outlast its table."""

import asyncio
from collections import defaultdict
from types import SimpleNamespace
from unittest.mock import AsyncMock

from admin.control.backups.reconciler import Advanced, ArchiveReconciler
from catalog.backups.rows import ArchiveRow


def test_no_round_follows_one_after_which_the_windows_are_swept():
    swept = Advanced(ArchiveRow(1, "deleted", "uuid"))
    reconciler = SimpleNamespace(
        _locks=defaultdict(asyncio.Lock),
        _keep_window=AsyncMock(),
        _round=AsyncMock(return_value=swept),
    )
    assert asyncio.run(ArchiveReconciler.advance(reconciler, 1)) == swept
    reconciler._round.assert_awaited_once()
