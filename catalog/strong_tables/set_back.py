"""Tells from a region's row and a stretch row that one of their catalogs has gone back behind a conversion.

`quorate recover` can do that, and so can a restore of the stretch cluster. Either way two clusters then claim the
items of one table. The rows say which is right: a member has the uuid of its region's row, and a row that has
become regional again remembers the id of the strong table that it was.
"""

from catalog.strong_tables.settings import belong_together
from catalog.tables.table_descriptions import TableDescription


def has_region_gone_back(own: TableDescription, stretch: TableDescription | None) -> bool:
    """Return whether a region's table has forgotten that it became strong, so that its own items are old."""
    strong = None if stretch is None else stretch.strong
    return (
        strong is not None
        and strong.phase in ("STRONG", "LEAVING")
        and not belong_together(own, stretch)
        and strong.global_id not in own.former_global_ids
        and any(
            each.table_uuid == own.uuid and each.status != "DELETING" for each in strong.members
        )
    )


def has_stretch_gone_back(own: TableDescription, stretch: TableDescription | None) -> bool:
    """Return whether a stretch row has forgotten that its table became regional, so that its items are old.

    That also holds for a moment at the end of every such conversion.
    """
    strong = None if stretch is None else stretch.strong
    if strong is None or strong.phase == "ENDED" or strong.global_id not in own.former_global_ids:
        return False
    # If `quorate regions replace` has taken this region for lost, the items are on their way to its successor.
    is_member = any(each.table_uuid == own.uuid for each in strong.members)
    return is_member or strong.phase != "LEAVING"


def is_before_commit_point(replica: TableDescription, stretch: TableDescription) -> bool:
    """Return whether a stretch row has forgotten that its table became strong. Read it after the replica row.

    No job is left then that would finish the conversion, and the writes since are lost.
    """
    mine, theirs = replica.strong, stretch.strong
    if mine is None or theirs is None:
        return False
    return (mine.phase, theirs.phase, theirs.home) == ("STRONG", "ENTERING", mine.region)
