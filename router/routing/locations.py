"""Which cluster has a table's items, by what the region's catalog and the stretch cluster's say of it.

The two copies change independently, so either may be behind. A wrong answer is safe, because a partition that
must no longer, or not yet, serve a table refuses (`catalog.stretch`).
"""

from typing import NamedTuple

from catalog.strong_tables.quarantine import check_is_confirmed, is_new_copy
from catalog.strong_tables.regions import stretch_regions
from catalog.strong_tables.set_back import has_region_gone_back
from catalog.strong_tables.settings import belong_together
from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import DynamoDBError, ResourceNotFoundError, ServiceUnavailableError
from router.routing.clusters import Cluster
from runtime.cluster.copies import APART_REASON, is_copy, stands_apart


class Location(NamedTuple):
    """Where a table's items are: a cluster, and the row in its catalog that has the partitions."""

    cluster: Cluster
    stored: TableDescription


def locate(table: TableDescription, regional: Cluster, stretch: Cluster | None) -> Location:
    """Return the location of a table of this region, as last known.

    Raises:
        ServiceUnavailableError: Its items are in a stretch cluster, but this router knows none that has them.
    """
    stored = None if stretch is None else stretch.catalog.view.tables.get(table.name)
    if has_region_gone_back(table, stored):
        # `quorate recover` may have brought back partitions that have forgotten their fence.
        raise _unavailable(table, "this region's catalog is older than its conversion")
    if table.strong is None:
        return Location(regional, table)
    # The stretch row has the commit point of becoming strong. The source region's row follows later.
    if (
        stretch
        and stored
        and (table.is_remote or _serves(stored))
        and belong_together(table, stored)
    ):
        return Location(stretch, stored)
    if not table.is_remote:
        return Location(regional, table)
    if stretch is None:
        reason = "this router was started without --stretch-catalog"
    elif stands_apart(regional.client.cluster_id, regional.catalog.view.settings):
        reason = APART_REASON
    elif not stretch.catalog.is_current:
        reason = "the stretch cluster does not answer"
    else:
        reason = "the stretch cluster at --stretch-catalog does not have it"
    raise _unavailable(table, reason)


def locate_serving(table: TableDescription, regional: Cluster, stretch: Cluster | None) -> Location:
    """Return the location of a table, if clients' requests on items may go there.

    Raises:
        ServiceUnavailableError: As `locate`, a conversion has not come that far, the items may be old ones, or
            this region has been replaced.
        ResourceNotFoundError: The table has left this region, whose row is about to go.
    """
    location = locate(table, regional, stretch)
    check_is_confirmed(location.stored)
    if location.cluster is stretch and table.strong is not None:
        settings = location.cluster.catalog.view.settings
        regions, cluster_id = stretch_regions(settings), location.cluster.client.presumed_id
        # A look-up can bring the table's row before the settings have been loaded.
        if is_new_copy(cluster_id, settings) or (is_copy(cluster_id) and not regions):
            raise _unavailable(table, "the stretch cluster is a copy that the regions must confirm")
        if regions and table.strong.region not in regions:
            # Its streams and destinations are about to end, and would lack a write that it acknowledged now.
            raise _unavailable(table, "another region has this one's place in the stretch cluster")
    strong = location.stored.strong
    if location.cluster is regional or _serves(location.stored):
        return location
    assert strong is not None, "a stretch row"
    assert table.strong is not None, "its replica row"
    if strong.phase == "ENDED" and strong.home != table.strong.region:
        raise ResourceNotFoundError
    raise moving(table)


def moving(table: TableDescription) -> DynamoDBError:
    """Return the error for a table whose items are on their way to other partitions."""
    if table.converted_from and table.strong is None:
        return ServiceUnavailableError(
            f"Table {table.name} is being moved to new partitions. Send the request again"
        )
    return _unavailable(table, "its items are being moved")


def _serves(stored: TableDescription) -> bool:
    """Whether a stretch row has its table's items."""
    strong = stored.strong
    return stored.serves_items and strong is not None and strong.phase in ("STRONG", "LEAVING")


def _unavailable(table: TableDescription, reason: str) -> ServiceUnavailableError:
    return ServiceUnavailableError(
        f"The strongly consistent global table {table.name} is not available: {reason}"
    )
