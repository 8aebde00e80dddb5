"""An operator's order to pause balancing: the moves of replicas onto copysets and towards emptier nodes.

The order is a row of settings, so it outlasts restarts and binds whichever admin acts. Its values:

    format    1. Later formats keep the meaning of `paused`
    paused    1 or 0
"""

from typing import Final

from admin.control.moves.drain_orders import ATTEMPTS_MAX
from catalog.rows import BALANCING, SettingRow
from runtime.cluster.catalog import CatalogClient, WritePlan, insert, update
from runtime.cluster.catalog_view import CatalogView

FORMAT: Final = 1


def is_balancing_paused(view: CatalogView) -> bool:
    """Whether an operator has paused balancing."""
    row = view.settings.get(BALANCING)
    return row is not None and bool(row.values.get("paused"))


async def set_balancing(catalog: CatalogClient, *, is_paused: bool) -> None:
    """Pause or resume balancing. Returns once the order is stored; moves that have begun go on.

    Raises:
        CatalogUnavailable: The catalog did not answer.
    """

    async def plan() -> WritePlan[None]:
        row = await catalog.fetch(SettingRow, BALANCING)
        version = 1 if row is None else row.version + 1
        following = SettingRow(BALANCING, {"format": FORMAT, "paused": int(is_paused)}, version)
        return [insert(following) if row is None else update(following)], None

    await catalog.change(plan, ATTEMPTS_MAX)
