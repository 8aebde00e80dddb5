"""What the planning of a restore starts from: where the tables come from, and the cluster that is to get them."""

from dataclasses import dataclass, field, replace
from typing import Final

from admin.control.cluster_backups.choice import Holdings
from admin.control.cluster_backups.context import Refused
from admin.control.cluster_backups.stored import AccessCopy, CatalogCopy
from catalog.access_rows import CLUSTER, KeyringRow
from catalog.cluster_backups.omissions import NAMESAKE, Omission
from catalog.cluster_backups.rows import ClusterBackupRow
from catalog.identities.directory import Directory
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.table_keys import TableKeys
from runtime.history.table import HistoryTable

MAY_BE_DELETED: Final = (
    "this cluster is not empty, and may have deleted it on purpose; --revive adds it"
)


@dataclass(frozen=True, slots=True)
class Origin:
    """A cluster's holdings, and the cluster backup that goes with them, if any, with its copy of the catalog.

    Attributes:
        access: What the store last knew of that cluster's identities and policies.
        is_latest: Whether `access` is of the restored time, and goes before the backup. `copy` then has its rows.
    """

    holdings: Holdings
    backup: ClusterBackupRow | None = None
    copy: CatalogCopy | None = None
    access: AccessCopy | None = None
    is_latest: bool = False

    @property
    def region(self) -> str:
        """The region of that cluster."""
        return self.holdings.store_prefix.partition("/")[0]


@dataclass(frozen=True, slots=True)
class Target:
    """The cluster that a restore is planned for: this one, or the empty one that a verification assumes.

    Attributes:
        view: Its catalog.
        directory: Its identities.
        table_keys: Its key services.
        history: Its history table; None if that has nothing.
        keeps_history: Whether that table takes records.
    """

    view: CatalogView
    directory: Directory
    table_keys: TableKeys
    region: str
    account_id: str
    auth_mode: str
    history: HistoryTable | None = None
    keeps_history: bool = True

    @property
    def master_key_id(self) -> str:
        """The master key of its keyring; empty if it has none yet."""
        keyring = self.view.rows(KeyringRow).get(CLUSTER)
        return "" if keyring is None else keyring.master_key_id


@dataclass(slots=True)
class Remarks:
    """What the operator is told of a restore, as its planning collects it.

    Attributes:
        accepts_loss: The flag of that name, which accepts every omission.
        skips_existing: The flag of that name, which accepts that namesakes stay.
        adds_only_tables: Whether all else that the cluster lacks stays out (`may_add`).
    """

    accepts_loss: bool = False
    skips_existing: bool = False
    adds_only_tables: bool = False
    notes: list[str] = field(default_factory=list)
    omissions: list[Omission] = field(default_factory=list)

    def may_add(self, kind: str, name: str) -> bool:
        """Return whether a thing that is no table, and that the cluster lacks, is restored. If not, note that."""
        if self.adds_only_tables:
            self.omissions.append(Omission(kind, name, MAY_BE_DELETED))
        return not self.adds_only_tables

    def damage(self, lost: Omission) -> None:
        """Note that something cannot be read from the store. Raises `Refused` without the operator's consent."""
        if not self.accepts_loss:
            raise Refused(f"the store is damaged: {lost.text}. --accept-loss restores the rest")
        self.omissions.append(lost)

    def judged(self) -> list[Omission]:
        """Return the omissions, with those accepted that the flags ask for."""
        return [
            replace(each, is_accepted=True)
            if self.accepts_loss or (self.skips_existing and each.reason == NAMESAKE)
            else each
            for each in self.omissions
        ]
