"""Alarms in the catalog: read as committed, and changed however many others do so at the same time."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from catalog.alarms.rows import Account, ActionRow, AlarmRow, Alarms, HistoryRow
from datamodel.policies.variables import ContextValue
from router.access.permissions.resources import TagKeys
from router.call import Call
from router.services.cloudwatch.calls import require_action
from router.services.scaling.target_rows import ATTEMPTS_MAX, left_s, now_ms
from runtime.cluster.catalog import WritePlan
from runtime.history.alarms import writes_of
from services.alarms.changes import Change
from services.cloudwatch.errors import LimitExceeded

WAITING_MAX: Final = 10_000
"""Maximum actions and history items that may wait for an admin. Beyond it, requests that add some are refused."""


@dataclass(frozen=True, slots=True)
class AlarmKeys:
    """The condition keys of a request that puts an alarm."""

    tags: TagKeys
    actions: tuple[str, ...]

    def get(self, key: str) -> ContextValue:
        """Return the value of a condition key; None if it is absent."""
        return (self.actions or None) if key == "cloudwatch:alarmactions" else self.tags.get(key)


def account_of(call: Call) -> Account:
    """Return the account and region that alarms' ARNs name."""
    return Account(call.services.region, call.services.account_id)


def tags_of(name: str, alarms: Alarms) -> Iterable[tuple[str, str]]:
    """Return the tags of an alarm that may not exist."""
    return alarms[name].tags.items() if name in alarms else ()


def require_on(call: Call, names: Iterable[str], alarms: Alarms) -> None:
    """Demand the call's own action on each of these alarms; on all alarms if there is no name."""
    for name in dict.fromkeys(names) or ("*",):
        require_action(call, account_of(call).arn(name), TagKeys(tags_of(name, alarms)))


async def fetch_alarms(call: Call) -> Alarms:
    """The router's copy of all alarms, once it has every change that was committed before.

    Raises:
        CatalogUnavailable: No answer in time.
    """
    catalog = call.services.catalog
    await catalog.fetch(AlarmRow, "*", left_s(call))  # as `catch_up` demands
    await catalog.catch_up(left_s(call))
    return catalog.view.rows(AlarmRow)


async def change_alarms(call: Call, decide: Callable[[Alarms, Account, int], Change]) -> None:
    """Write what `decide` makes of all alarms at a time in milliseconds; again if somebody else was faster.

    Raises:
        CloudWatchError: `decide` raised it, or too much waits for an admin.
        CatalogUnavailable: As `CatalogClient.change`.
    """
    catalog = call.services.catalog

    async def plan() -> WritePlan[None]:
        change = decide(await fetch_alarms(call), account_of(call), now_ms(call))
        waiting = len(catalog.view.rows(ActionRow)) + len(catalog.view.rows(HistoryRow))
        if change.added and waiting >= WAITING_MAX:
            raise LimitExceeded(
                f"{WAITING_MAX} actions and items of history wait for the cluster's admin process."
            )
        return writes_of(change), None

    await catalog.change(plan, ATTEMPTS_MAX, lambda: left_s(call))
