"""Step 5: gives a cluster of a release up to 0.12.1 the setting `TIMED_SHARD_IDS`. Pure.

Consumers store the ids of shards, and would read a shard twice if its id changed. So only later shards get ids with
a time (`runtime.streams.stream_ids`). A new cluster gets the setting with its first table.
"""

from collections.abc import Mapping
from typing import Final

from catalog.rows import NEXT_TABLE_ID, TIMED_SHARD_IDS, SettingRow

LEAD_MS: Final = 15_000
"""How far ahead the switch lies. No shard with a later time may exist before the setting does, so this exceeds the
timeout of the write plus the difference between clocks."""


def is_due(settings: Mapping[str, SettingRow]) -> bool:
    """Return whether a cluster has had a table, and lacks the setting."""
    return NEXT_TABLE_ID in settings and TIMED_SHARD_IDS not in settings


def setting(now_ms: int) -> SettingRow:
    """Return the setting to insert."""
    return SettingRow(TIMED_SHARD_IDS, {"from_ms": now_ms + LEAD_MS})
