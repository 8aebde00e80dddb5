"""Makes the sink that a process's settings ask for."""

from dataclasses import dataclass
from pathlib import Path

from runtime.audit.files import TrailFile, write_stdout
from runtime.audit.table import TrailTable
from runtime.audit.trail import Sink
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.groups import GroupClient
from runtime.settings.audit import (
    AUDIT,
    AUDIT_FILE_BYTES,
    AUTO,
    FILE_PREFIX,
    OFF,
    TABLE_PREFIX,
)
from runtime.settings.setting import set_by


@dataclass(frozen=True, slots=True)
class AuditOptions:
    """Where a process writes its audit trail."""

    destination: str = set_by(AUDIT)
    file_bytes_max: int = set_by(AUDIT_FILE_BYTES)

    @property
    def records_while_open(self) -> bool:
        """Whether calls are recorded in the mode `open` too."""
        return self.destination != AUTO

    @property
    def table_name(self) -> str:
        """The name of the trail's table; empty if it goes to none."""
        is_table = self.destination.startswith(TABLE_PREFIX)
        return self.destination.removeprefix(TABLE_PREFIX) if is_table else ""

    @property
    def file(self) -> Path | None:
        """The trail's file, if it goes to one."""
        is_file = self.destination.startswith(FILE_PREFIX)
        return Path(self.destination.removeprefix(FILE_PREFIX)) if is_file else None

    def table(self, catalog: CatalogClient, client: GroupClient) -> TrailTable | None:
        """Return the trail's table, if it goes to one."""
        if not self.destination.startswith(TABLE_PREFIX):
            return None
        return TrailTable(self.destination.removeprefix(TABLE_PREFIX), catalog, client)

    def sink(self, catalog: CatalogClient, client: GroupClient) -> Sink | None:
        """Return the sink, or None if the trail is off. Raises `OSError` if its file cannot be written."""
        if (table := self.table(catalog, client)) is not None:
            return table.write
        if self.file is not None:
            return TrailFile(self.file, self.file_bytes_max).write
        return None if self.destination == OFF else write_stdout


NO_AUDIT = AuditOptions(OFF)
