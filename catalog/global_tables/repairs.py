"""The shared settings that steer the repair of a global table, and the epoch that follows from them. Pure.

    repair@<region>   that region's latest request for a repair, with its cause
    horizon           the time up to which deletions may be forgotten
    admit@<region>    the epoch in which the others take that region's items, however old they are
    loss@<region>     when an operator last let that region's unfilled partitions serve

A request only makes a repair come sooner. Repairs also run on a schedule, so a missed request does no lasting harm.
"""

import json
from dataclasses import replace
from hashlib import blake2b
from typing import Final

from catalog.global_tables.members import State, members_of
from catalog.global_tables.shared_settings import HORIZON, merged, with_settings
from catalog.regions import Replication, SharedSetting
from catalog.tables.table_descriptions import TableDescription

_REQUEST: Final = "repair@"
_HANDOVER: Final = ":leaving"
_ADMIT: Final = "admit@"
_LOSS: Final = "loss@"

WAIVED_FROM: Final = 0.5
"""The share of their bound from which deletions are forgotten as soon as all members have them."""


def epoch_of(replication: Replication) -> bytes:
    """Return a digest of the members and of the requests for repairs. It is equal in regions that know the same.

    A repair notes the epoch in which it began. If that is still the present one, it began after every request and
    after every member's last write before leaving, whatever the clocks say.
    """
    members = [
        (region, each.replica_id, each.incarnation, max(each.state, State.DROPPED))
        for region, each in sorted(members_of(replication).items())
    ]
    requests = [each.rank for each in replication.settings if each.name.startswith(_REQUEST)]
    return blake2b(json.dumps([members, requests]).encode(), digest_size=8).digest()


def with_repair_requested(table: TableDescription, cause: str, now_ms: int) -> TableDescription:
    """Return the table, in the same version, in a new epoch; itself if the last request here had that cause."""
    replication = table.replication
    if replication is None or replication.setting(_REQUEST + replication.region) == cause:
        return table
    noted = with_settings(table, {_REQUEST + replication.region: json.dumps(cause)}, now_ms)
    return replace(noted, rules_version=table.rules_version + 1)


def with_old_items_admitted(table: TableDescription, cause: str, now_ms: int) -> TableDescription:
    """Return the table, in the same version, in a new epoch whose repair takes all of this region's items.

    The next epoch ends that. So it does not reach a copy that is restored later.
    """
    requested = with_repair_requested(table, cause, now_ms)
    if requested is table or (replication := requested.replication) is None:
        return table
    epoch = json.dumps(epoch_of(replication).hex())
    return with_settings(requested, {_ADMIT + replication.region: epoch}, now_ms)


def admitted_regions(replication: Replication) -> list[str]:
    """Return the regions whose items are taken at any age in the present epoch."""
    epoch = epoch_of(replication).hex()
    return [name for name in replication.peers if replication.setting(_ADMIT + name) == epoch]


def with_loss_accepted(table: TableDescription, now_ms: int) -> TableDescription:
    """Return the table, in the same version, with the rules under which its unfilled partitions serve."""
    assert table.replication is not None, "it is a replica"
    accepted_ms = max(now_ms, loss_accepted_ms(table.replication) + 1)
    noted = with_settings(table, {_LOSS + table.replication.region: str(accepted_ms)}, now_ms)
    return with_repair_requested(noted, f"loss accepted:{accepted_ms}", now_ms)


def loss_accepted_ms(replication: Replication) -> int:
    """Return when this region's unfilled partitions were last told to serve; 0: never."""
    return int(replication.setting(_LOSS + replication.region) or 0)


def with_handover_requested(table: TableDescription, cause: str, now_ms: int) -> TableDescription:
    """Return the table, in the same version, in the new epoch with which its replica begins to leave."""
    assert table.replication is not None, "it is a replica"
    name = _REQUEST + table.replication.region + _HANDOVER
    noted = with_settings(table, {name: json.dumps(cause)}, now_ms)
    return replace(noted, rules_version=table.rules_version + 1)


def handover_cause(replication: Replication) -> str:
    """Return the cause of this region's last request for a handover. No other request replaces it."""
    return str(replication.setting(_REQUEST + replication.region + _HANDOVER) or "")


def last_request_ms(replication: Replication) -> int:
    """Return when a repair was last requested, except for this region's own handover; 0: never."""
    own = _REQUEST + replication.region + _HANDOVER
    requests = (s for s in replication.settings if s.name.startswith(_REQUEST) and s.name != own)
    return max((each.changed_ms for each in requests), default=0)


def horizon_us(replication: Replication) -> int:
    """Return the time up to which any member may have forgotten deletions; 0 if none has."""
    return int(replication.setting(HORIZON) or 0)


def with_horizon(table: TableDescription, upto_ms: int) -> TableDescription:
    """Return the table, in the same version, with its horizon advanced; itself if it is that far already."""
    replication = table.replication
    if replication is None or upto_ms * 1000 <= horizon_us(replication):
        return table
    # The setting's time is its value, so the latest horizon wins in every region.
    entry = SharedSetting(HORIZON, str(upto_ms * 1000), upto_ms, "")
    advanced = replace(replication, settings=merged(replication.settings, [entry]))
    return replace(table, replication=advanced, rules_version=table.rules_version + 1)
