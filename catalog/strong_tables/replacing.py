"""What becomes of a strong table when one of its regions is replaced by another. Pure."""

from dataclasses import replace

from catalog.stretch import Member, StrongTable


def with_region_replaced(strong: StrongTable, old: str, new: str) -> StrongTable:
    """Return what the stretch row has once `new` has taken the place of `old`, which is never heard again.

    The new region finds its member in status CREATING, and makes its replica row as in a conversion.
    """
    lost = strong.member(old)
    if lost is None:
        return strong
    rest = strong.without_member(old)
    if strong.phase == "STRONG":
        return rest.with_member(Member(new, "CREATING", lost.is_witness))
    if strong.phase == "LEAVING" and strong.home == old:
        # The items are still here, and need a region to go to. If the lost one had served them already, its later
        # writes were a regional table's, and are lost with it.
        return replace(rest.with_member(Member(new, "CREATING")), home=new)
    if strong.phase == "ENTERING":
        # No client has used the stretch table. A source region that lives keeps its table, and can begin again.
        return replace(rest, phase="ENDED")
    return rest
