"""The stretch cluster, and a table's part in a strong table: a global table with strong consistency.

The stretch cluster is an ordinary cluster whose three zones are three regions. It holds the items of all strong
tables. A strong table has a row in several catalogs, and each of them has a `StrongTable`:

    the stretch row    in the stretch cluster. It has the partitions, and is the truth for members, phase and all
                       settings that the regions share.
    a replica row      in each region that has a replica. It has that region's tags, policy, deletion protection
                       and stream, and a copy of the rest. The witness's region has no row.

    ENTERING -> STRONG -> LEAVING -> ENDED

docs/decisions/0019 has the reasons.
"""

from dataclasses import dataclass, replace
from typing import Final, Literal, TypeAlias

from catalog.regions import ReplicaStatus

MEMBERS: Final = 3
"""The regions of a strong table, and of the stretch cluster: one for each vote of a Raft group."""

Phase: TypeAlias = Literal["ENTERING", "STRONG", "LEAVING", "ENDED"]
"""Where a strong table's items are.

    ENTERING   in the source region, from where they are being copied to the stretch cluster
    STRONG     in the stretch cluster
    LEAVING    in the stretch cluster, from where they are being copied to the target region
    ENDED      in the region `home`, or nowhere. Only a stretch row has this phase, until all members have noticed.
"""


@dataclass(frozen=True, slots=True)
class Recording:
    """The newest stream, or feed for destinations, that a region has asked the stretch table to record.

    Attributes:
        label: Its stretch label.
        is_on: False once it has ended.
        view: Which images the region shows of a stream; empty if that is not known.
    """

    label: str
    is_on: bool
    view: str = ""


@dataclass(frozen=True, slots=True)
class Destination:
    """What the stretch row keeps of a region's `DestinationRow`."""

    id: str
    arn: str
    precision: str
    is_enabled: bool
    generation: int
    modified_ms: int


@dataclass(frozen=True, slots=True)
class Member:
    """A replica or the witness of a strong table.

    Attributes:
        region: Where it is.
        status: CREATING until its region serves the table; DELETING until its region has dropped its row.
        is_witness: Whether it only votes. Its region then shows no table.
        has_row: Whether its region has made the replica row, and so holds the table's name.
        table_uuid: The uuid of that row. It tells the row from a namesake after the region's catalog has gone back.
        streams: The labels of its region's streams that the stretch table records.
        is_protected: A copy of that row's deletion protection, since regions need not know each other's addresses.
        protection_version, stream, feed, destinations: What its region has asked for, with the versions by which
            a catalog that has gone back is told from a client's change (`strong_tables.versions`).
    """

    region: str
    status: ReplicaStatus
    is_witness: bool = False
    has_row: bool = False
    table_uuid: str = ""
    streams: tuple[str, ...] = ()
    is_protected: bool = False
    protection_version: int = 0
    stream: Recording | None = None
    feed: Recording | None = None
    destinations: tuple[Destination, ...] = ()


@dataclass(frozen=True, slots=True)
class StrongTable:
    """What a stretch row or a replica row knows of its strong table.

    Attributes:
        global_id: Equal in all rows of the table. A row of the same name with another id is another table's.
        members: All members, by the name of their region.
        phase: Where the items are.
        home: The region from which the items come, or to which they go; empty in the phase STRONG.
        region: In a replica row, the region whose row it is. Empty in the stretch row.
        throughput_version: Grows when a client changes the throughput. A replica row copies the throughput only
            then, so that auto scaling can change it in each region by itself.
    """

    global_id: str
    members: tuple[Member, ...]
    phase: Phase
    home: str = ""
    region: str = ""
    throughput_version: int = 0

    def member(self, region: str) -> Member | None:
        """Return the member in a region."""
        return next((each for each in self.members if each.region == region), None)

    @property
    def replicas(self) -> tuple[Member, ...]:
        """The members that serve clients."""
        return tuple(each for each in self.members if not each.is_witness)

    def with_member(self, changed: Member) -> "StrongTable":
        """Return the table with this member added, or in place of the one in its region."""
        members = (*self.without_member(changed.region).members, changed)
        return replace(self, members=tuple(sorted(members, key=lambda each: each.region)))

    def without_member(self, region: str) -> "StrongTable":
        """Return the table without its member in a region."""
        return replace(self, members=tuple(each for each in self.members if each.region != region))


@dataclass(frozen=True, slots=True)
class Quarantine:
    """What a recovered or restored table waits for, behind a fence (`strong_tables.quarantine`).

    Attributes:
        unconfirmed: The regions that have not compared their row with the stretch row yet. In a region's row it
            is `stretch`.
        needs_copy: Whether a second region must vote in each of its partitions.
    """

    unconfirmed: tuple[str, ...] = ()
    needs_copy: bool = False
