"""The members of a global table: each replica's id, its state, and the transitions between states. Pure.

A member is the shared setting `member@<region>`. Regions exchange all their settings, and keep the entry with the
higher `Member.rank`. So what is known of a replica only advances, in whatever order news arrives, and an order for
an earlier replica in a region cannot hit a later one.

As in the membership protocol SWIM, only a replica itself says whether it is whole. If the others know a later state
than it has, because its region was restored, it answers with the next incarnation. No incarnation undoes a removal.
"""

from collections.abc import Mapping
from dataclasses import replace
from enum import Enum, IntEnum, auto
from typing import Final

import msgspec

from catalog.regions import Replication, SharedSetting

MEMBER: Final = "member@"
"""The prefix of the settings' names."""


class State(IntEnum):
    """The states of a replica, in the order in which it advances. The numbers are stored."""

    FILLING = 1
    """A client has asked for it. It serves nothing until it has pulled all items from a whole replica."""
    ACTIVE = 2
    """It serves clients."""
    STALE = 3
    """It may hold items whose deletion the others have forgotten. It serves nothing, and gives nothing."""
    DROPPED = 4
    """A client has asked another region to delete it. It serves until it has found an ACTIVE member."""
    LEAVING = 5
    """Its table is being deleted, and takes no more writes. It stays until an ACTIVE member has all that it has."""
    FAILED = 6
    """Its region has another table of that name, or has given up a stale one that a LEAVING member waited for."""
    GONE = 7
    """It is no member any more. If its region still has the table, that is a regional one."""


class Event(Enum):
    """What can happen to a replica."""

    FILLED = auto()
    NAME_TAKEN = auto()
    FOUND_STALE = auto()
    LOSS_ACCEPTED = auto()
    DROP_ORDERED = auto()
    WRITES_ENDED = auto()
    HANDED_OVER = auto()
    DETACHED = auto()
    """It is disassociated, was dropped but is protected or the last, or an operator has given it up."""


TRANSITIONS: Final[Mapping[tuple[State, Event], State]] = {
    (State.FILLING, Event.FILLED): State.ACTIVE,
    (State.FILLING, Event.LOSS_ACCEPTED): State.ACTIVE,
    (State.FILLING, Event.FOUND_STALE): State.STALE,
    (State.FILLING, Event.DROP_ORDERED): State.DROPPED,
    (State.FILLING, Event.NAME_TAKEN): State.FAILED,
    (State.FILLING, Event.WRITES_ENDED): State.GONE,
    (State.FILLING, Event.DETACHED): State.GONE,
    (State.ACTIVE, Event.FOUND_STALE): State.STALE,
    (State.ACTIVE, Event.DROP_ORDERED): State.DROPPED,
    (State.ACTIVE, Event.WRITES_ENDED): State.LEAVING,
    (State.ACTIVE, Event.NAME_TAKEN): State.FAILED,
    (State.ACTIVE, Event.DETACHED): State.GONE,
    (State.STALE, Event.DROP_ORDERED): State.DROPPED,
    (State.STALE, Event.NAME_TAKEN): State.FAILED,
    (State.STALE, Event.LOSS_ACCEPTED): State.GONE,
    (State.STALE, Event.WRITES_ENDED): State.GONE,
    (State.STALE, Event.DETACHED): State.GONE,
    (State.DROPPED, Event.WRITES_ENDED): State.LEAVING,
    (State.DROPPED, Event.DETACHED): State.GONE,
    (State.LEAVING, Event.HANDED_OVER): State.GONE,
    (State.LEAVING, Event.DETACHED): State.GONE,
    (State.FAILED, Event.DROP_ORDERED): State.GONE,
    (State.FAILED, Event.DETACHED): State.GONE,
}
"""The next state, by state and event. Any other event changes nothing."""


class Member(msgspec.Struct, frozen=True):
    """One replica of a global table.

    Attributes:
        replica_id: The Unix millisecond of the request that created it, and above the id of the region's earlier
            replica.
        state: How far it has advanced.
        incarnation: Raised by the replica's own region alone: 0 until that has made the table.
        can_repair: Whether it pulls and serves repairs: false until it is migrated (`catalog.migrations`).
    """

    replica_id: int
    state: State
    incarnation: int = 0
    can_repair: bool = True

    @property
    def rank(self) -> tuple[int, int, int, int, bool]:
        """The precedence of this entry. The higher rank wins in every region."""
        removal = self.state if self.state >= State.DROPPED else 0
        return self.replica_id, removal, self.incarnation, self.state, self.can_repair

    @property
    def is_source(self) -> bool:
        """Whether clients can have written to it, and the other members must pull from it."""
        return self.state in (State.ACTIVE, State.DROPPED, State.LEAVING)

    @property
    def has_ended(self) -> bool:
        """Whether it is no member any more."""
        return self.state >= State.FAILED

    def after(self, event: Event) -> "Member":
        """Return the member after an event."""
        return msgspec.structs.replace(self, state=TRANSITIONS.get((self.state, event), self.state))


_decode = msgspec.json.Decoder(Member).decode


def members_of(replication: Replication) -> dict[str, Member]:
    """Return the latest replica of each region, this one's too, by the region's name."""
    return {
        each.name.removeprefix(MEMBER): _decode(each.value)
        for each in replication.settings
        if each.name.startswith(MEMBER)
    }


def with_member(replication: Replication, region: str, member: Member) -> Replication:
    """Return a table's replication with a region's entry advanced; itself if the entry is no news."""
    known = members_of(replication).get(region)
    if known is not None and known.rank >= member.rank:
        return replication
    # The setting's time and region spell the rank, so settings of all kinds are merged by one rule.
    replica_id, removal, incarnation, state, can_repair = member.rank
    rest = f"{removal:d}.{incarnation:010}.{state:d}.{can_repair:d}"
    entry = SharedSetting(MEMBER + region, msgspec.json.encode(member).decode(), replica_id, rest)
    settings = {each.name: each for each in (*replication.settings, entry)}
    return replace(replication, settings=tuple(settings[name] for name in sorted(settings)))
