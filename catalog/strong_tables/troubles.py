"""What can be wrong with strong tables, in the words of `quorate status`, `doctor` and the console. Pure."""

from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from catalog.strong_tables.settings import belong_together
from catalog.tables.table_descriptions import TableDescription


class Trouble(NamedTuple):
    """Something that is wrong with the stretch cluster, or with one strong table.

    Attributes:
        text: What is wrong. It has no table's name in it, since a support bundle may show it.
        remedy: What to do, in whole sentences.
        table_name: The table; empty if it concerns all.
    """

    text: str
    remedy: str
    table_name: str = ""


NO_FLAG = Trouble(
    "this region has strong tables, but the admin does not know the stretch cluster",
    "Give all routers and admins of the region --stretch-catalog.",
)
APART = Trouble(
    "this cluster is a copy, so it leaves the stretch cluster alone and serves no strong table",
    "If it shall replace its original, run `quorate regions take-over`.",
)
UNREACHABLE = Trouble(
    "the stretch cluster does not answer, so strong tables refuse writes and strong reads in this region",
    "Check the links to the other regions, and run `quorate status` for the stretch cluster.",
)


def troubles_in_region(
    region: str,
    own_tables: Mapping[str, TableDescription],
    stretch_regions: Collection[str],
    stretch_tables: Mapping[str, TableDescription],
) -> Iterator[Trouble]:
    """Yield what is wrong between a region and a stretch cluster that answers. Tables are by name."""
    if not stretch_regions:
        yield Trouble(
            "the cluster at --stretch-catalog is no stretch cluster",
            "Correct the addresses, or give that cluster's admins --stretch-regions.",
        )
    elif region not in stretch_regions:
        yield Trouble(
            f"{region} is not a region of the stretch cluster, which has {', '.join(stretch_regions)}",
            "Remove --stretch-catalog in this region, or let it take a lost one's place with "
            "`quorate regions replace`.",
        )
    for name, own in sorted(own_tables.items()):
        is_expected = own.is_remote and own.status != "DELETING"
        if is_expected and not belong_together(own, stretch_tables.get(name)):
            yield Trouble(
                "the stretch cluster does not have a strong table of this region",
                "Check --stretch-catalog, or restore the stretch cluster. Otherwise restore the table first, under "
                "another name, and give it up with DeleteTable afterwards. The stretch cluster's store may have a "
                "newer archive than this region's; see docs/run/strong-tables.md#after-quorate-recover.",
                name,
            )
    for name, stretch in sorted(stretch_tables.items()):
        namesake = own_tables.get(name)
        member = None if stretch.strong is None else stretch.strong.member(region)
        is_replica = member is not None and member.status == "ACTIVE" and not member.is_witness
        if is_replica and namesake and namesake.strong is None and _is_strong(stretch):
            yield Trouble(
                "a table is regional here, but strong in the other regions",
                "This region's catalog has gone back in time. Send no client to the table here; see "
                "docs/run/strong-tables.md#after-quorate-recover.",
                name,
            )
    yield from _failed_members(stretch_tables)


def troubles_in_stretch_cluster(
    regions: Collection[str], zones: Collection[str], tables: Mapping[str, TableDescription]
) -> Iterator[Trouble]:
    """Yield what is wrong in a stretch cluster. `zones` are those in which a storage node answers."""
    for region in regions:
        if region not in zones:
            yield Trouble(
                f"no storage node answers in {region}, so the loss of another region stops all strong tables",
                "Bring the region back. If it is gone for good, run `quorate regions replace`.",
            )
    for name, table in sorted(tables.items()):
        for member in () if table.strong is None else table.strong.members:
            if member.region not in regions:
                yield Trouble(
                    f"a strong table has a member in {member.region}, which was replaced",
                    "Run the same `quorate regions replace` again.",
                    name,
                )
    yield from _failed_members(tables)


def _is_strong(stretch: TableDescription) -> bool:
    return stretch.strong is not None and stretch.strong.phase == "STRONG"


def _failed_members(stretch_tables: Mapping[str, TableDescription]) -> Iterator[Trouble]:
    for name, table in sorted(stretch_tables.items()):
        for member in table.strong.members if table.strong and _is_strong(table) else ():
            if member.status == "CREATION_FAILED":
                yield Trouble(
                    f"{member.region} cannot serve a strong table, because it has another table of that name",
                    "Back that table up, and then delete it. The replica then appears by itself.",
                    name,
                )
