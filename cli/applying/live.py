"""What a cluster has of a table, and what the user allows the command to do with it. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from catalog.scaling.targets import Place
from catalog.tables.encryption import INACCESSIBLE
from cli.applying.record import Record
from cli.applying.settings import Setting
from cli.applying.wanted import Destination, Mention, Scaling
from cli.client.definitions import Members


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The flags that decide about a plan.

    Attributes:
        left_out: The settings that are neither read nor changed.
        prunes: Whether all that a template does not mention is taken back, whoever has set it.
        deletes: The tables, and the replicas as `TABLE@REGION`, that may be deleted.
        replaces: The tables that may be deleted and created again.
        adopts: The tables that may be taken over from another stack.
        accepts_loss: The tables whose losses are meant, even if they look like slips.
        has_outside_keys: Whether a key that the cluster's KMS lacks is one of an outside key service.
        unread: The resources that cannot be read. Since they may hold auto scaling, none is taken back.
    """

    left_out: frozenset[Setting] = frozenset()
    prunes: bool = False
    deletes: frozenset[str] = frozenset()
    replaces: frozenset[str] = frozenset()
    adopts: frozenset[str] = frozenset()
    accepts_loss: frozenset[str] = frozenset()
    has_outside_keys: bool = False
    unread: tuple[str, ...] = ()

    @property
    def untouched(self) -> frozenset[Setting]:
        """The settings of which nothing is taken back, and whose marks therefore stay in records."""
        return self.left_out | ({Setting.AUTO_SCALING} if self.unread else set())

    def takes_back(self, mention: Mention, record: Record | None) -> bool:
        """Whether something that the template does not mention returns to its default."""
        if mention.setting in self.untouched:
            return False
        return self.prunes or (record is not None and record.has(mention))


@dataclass(frozen=True, slots=True, kw_only=True)
class Live:
    """A table at one moment. Settings that cannot matter to the plan are not read, and have their defaults.

    The members that `Wanted` has too mean the same.

    Attributes:
        table: Its description; None if there is no such table. Scalable targets outlive their table.
        has_wanted_key: Whether it has the KMS key that the template names.
        key_problem: Why the table cannot get that key; empty if nothing is known against it.
        destinations: Those that are active, or about to be.
        is_followed: Whether `quorate copy --follow` fills it, and has not been ended by a switch.
        has_way_back: Whether a switch to it has prepared a way back, which reads its stream.
        under_way: The changes that the cluster has not finished, in words.
        failures: Why the last attempt at a setting has failed, in the cluster's words.
    """

    table: Members | None = None
    record: Record | None = None
    has_wanted_key: bool = False
    key_problem: str = ""
    time_to_live: str = ""
    recovery_days: int = 0
    policy: Members | None = None
    stream_policy: Members | None = None
    tags: Mapping[str, str] = field(default_factory=dict)
    stream_tags: Mapping[str, str] = field(default_factory=dict)
    insights: Mapping[str, str] = field(default_factory=dict)
    destinations: tuple[Destination, ...] = ()
    scaling: Mapping[Place, Scaling] = field(default_factory=dict)
    is_followed: bool = False
    has_way_back: bool = False
    under_way: tuple[str, ...] = ()
    failures: Mapping[Mention, str] = field(default_factory=dict)

    @property
    def lock(self) -> str:
        """Says which KMS key cannot be used, if the table is locked; else empty."""
        table = self.table or {}
        encryption = table.get("SSEDescription", {})
        if (
            table.get("TableStatus") == INACCESSIBLE
            or "InaccessibleEncryptionDateTime" in encryption
        ):
            return f"the table is locked: its key {encryption.get('KMSMasterKeyArn', '')} cannot be used"
        return ""
