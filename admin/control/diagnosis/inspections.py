"""Opens inspections (`runtime.inspection.asking`) from an admin."""

from collections.abc import Iterable

from admin.control.features import AdminContext
from admin.control.placing.drains import order_for
from admin.control.placing.order_names import LEFT
from runtime.inspection.asking import TIMEOUT_S, Inspection, Process
from runtime.settings.setting import STORAGE


def open_inspection(
    context: AdminContext, seeds: Iterable[str], timeout_s: float = TIMEOUT_S
) -> Inspection:
    """Return an inspection of the nodes in the admin's copy of the catalog, or without one, of those at `seeds`.

    The catalog is preferred even if it is out of date: storage nodes also remember peers that have left.
    """
    view = context.catalog.view
    nodes = [
        Process(STORAGE, row.name, row.az, row.address, host=row.host)
        for row in view.current_nodes()
        if row.address and order_for(view, row.node_id) != LEFT
    ]
    return Inspection(
        context.platform,
        context.name,
        seeds=seeds,
        nodes=nodes or None,
        cluster_id=context.client.cluster_id,
        timeout_s=timeout_s,
    )
