"""What all parts of one admin's triggers share."""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from uuid import UUID

from admin.control.features import AdminContext
from admin.control.tables.partitions import PartitionLifecycle
from catalog.triggers.rows import DestinationRow, MappingRow, TriggerRow
from runtime.access.identities import Identities
from runtime.access.secret_cipher import SecretCipher
from runtime.cluster.catalog_view import CatalogView
from runtime.settings import triggers as settings
from runtime.settings.general import ADMIN_STREAM_RETENTION
from runtime.settings.setting import set_by
from runtime.triggers.roles import ExecutionRoles
from runtime.triggers.store import TriggerStore
from services.metrics.series import COUNT, Series
from services.triggers.functions import Account


@dataclass(frozen=True, slots=True, kw_only=True)
class TriggerOptions:
    """The settings of triggers, and the variables of the admin's process."""

    code: str = set_by(settings.FUNCTION_CODE)
    runner: Path | None = set_by(settings.FUNCTION_RUNNER)
    runtimes: str = set_by(settings.FUNCTION_RUNTIMES)
    hosts: str = set_by(settings.FUNCTION_HOSTS)
    concurrency: int = set_by(settings.FUNCTION_CONCURRENCY)
    endpoints: str = set_by(settings.TRIGGER_ENDPOINTS)
    credentials_file: Path | None = set_by(settings.TRIGGER_CREDENTIALS_FILE)
    kafka_config: Path | None = set_by(settings.KAFKA_CONFIG)
    stream_retention_s: float = set_by(ADMIN_STREAM_RETENTION)
    # This is a function because `quorate local` learns its port only after its admin has started.
    own_endpoint: Callable[[], str] = str
    # `quorate local` in memory has no key on disk to keep from functions, and is where their roles are tested.
    is_disposable: bool = False
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)

    def endpoint(self, service: str) -> str:
        """Return the URL of one of `settings.SERVICES`; empty if there is none."""
        variable = self.environment.get(f"AWS_ENDPOINT_URL_{service.upper()}", "")
        return settings.parse_endpoints(self.endpoints).get(service) or variable.rstrip("/")


class TriggerError(Exception):
    """A trigger or a function cannot work now, for a reason that lies in none of the records.

    Examples are an unreachable target, a missing permission and a disabled key. The work is tried again, and uses
    up none of a batch's retries. The message is shown to the user.
    """


class TriggerContext:
    """The services that all triggers of one admin use.

    Attributes:
        enforces: Returns whether the cluster enforces permissions, so that functions' roles must be checked.
    """

    def __init__(
        self,
        admin: AdminContext,
        options: TriggerOptions,
        secret_cipher: SecretCipher,
        identities: Identities,
        partitions: PartitionLifecycle,
        enforces: Callable[[], bool],
    ) -> None:
        self.admin, self.options, self.secret_cipher = admin, options, secret_cipher
        self.partitions, self.enforces = partitions, enforces
        self.platform, self.catalog, self.view = admin.platform, admin.catalog, admin.catalog.view
        self.wall_clock = admin.platform.wall_clock
        self.account = Account(admin.region, admin.account_id)
        self.store = TriggerStore(admin.catalog, admin.client, self.wall_clock)
        self.roles = ExecutionRoles(self.view, identities, self.account, self.wall_clock)

    def now_ms(self) -> int:
        """Return Unix milliseconds."""
        return int(self.wall_clock() * 1000)

    def new_id(self) -> str:
        """Return a random UUID."""
        return str(UUID(bytes=self.platform.random_bytes(16), version=4))

    def count(self, series: Series, value: float, unit: str = COUNT) -> None:
        """Add a value to a metric of CloudWatch."""
        self.admin.history.recorder.count(series, value, unit)


def all_triggers(view: CatalogView) -> list[TriggerRow]:
    """Return the mappings and the destinations."""
    return [*view.rows(MappingRow).values(), *view.rows(DestinationRow).values()]


def find_trigger(view: CatalogView, trigger_id: str) -> TriggerRow | None:
    """Return the mapping or the destination with an id."""
    return view.rows(MappingRow).get(trigger_id) or view.rows(DestinationRow).get(trigger_id)


async def cancel(tasks: Iterable[asyncio.Task[Any]]) -> None:
    """Cancel tasks, and wait for their end."""
    tasks = list(tasks)
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
