"""Measures how much of each cluster-wide limit is used, and warns before one is reached.

These limits count things that stay until somebody deletes them, so they can fill up unnoticed over months.
"""

import logging
from typing import Final

from msgspec import Struct
from prometheus_client import CollectorRegistry, Gauge

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.alarms.rows import AlarmRow
from catalog.backups.descriptions import BACKUPS_MAX, count_own
from catalog.backups.rows import BackupRow
from catalog.cluster_backups.rows import CLUSTER_BACKUPS_MAX, ClusterBackupRow
from catalog.identities.rows import Group, ManagedPolicy, OidcProvider, Role, User
from catalog.identities.rules import QUOTAS
from catalog.insight_rows import RULES_MAX, InsightRow
from catalog.kms.rows import ALIASES_MAX, GRANTS_MAX, KEYS_MAX, KmsAlias, KmsGrant, KmsKey
from catalog.quotas.checks import use_of
from catalog.quotas.rows import CLUSTER
from catalog.scaling.rows import TARGETS
from catalog.scaling.targets import TARGETS_MAX
from catalog.triggers.rows import FunctionRow, MappingRow
from catalog.triggers.version_rows import AliasRow, LayerRow, VersionRow
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.quotas import quotas_in
from services.alarms.requests import ALARMS_MAX, INSIGHTS_ALARMS_MAX
from services.alarms.verdicts import select_in
from services.triggers.functions import FUNCTIONS_MAX
from services.triggers.mappings import MAPPINGS_MAX
from services.triggers.versions import VERSIONS_MAX

log = logging.getLogger(__name__)

INTERVAL_S: Final = 60.0
FIRST_RUN_S: Final = 5.0
"""How soon an admin that has begun to act measures."""
WARNING_PERCENT: Final = 80
"""The share of a limit from which the log and `quorate doctor` warn. The shipped alert has the same."""


class Usage(Struct, frozen=True):
    """How much of one limit is used. The limit's name is a label of a metric, so it never changes."""

    limit: str
    used: int
    allowed: int

    @property
    def is_near(self) -> bool:
        """Whether the limit is so near that an operator should act."""
        return 100 * self.used >= WARNING_PERCENT * self.allowed


def usages(view: CatalogView) -> tuple[Usage, ...]:
    """Return the usage of each limit, counted as the check that enforces it counts. Pure."""
    rows, alarms, quotas = view.rows, view.rows(AlarmRow).values(), quotas_in(view)
    of_tables = use_of(CLUSTER, view.tables.values(), quotas)
    with_query = sum(bool(select_in(each.settings)) for each in alarms)
    insight_rules = sum(len(each.kinds) for each in rows(InsightRow).values())
    targets = sum(name.startswith(TARGETS) for name in view.scaling)
    return (
        Usage("backups", count_own(rows(BackupRow).values()), BACKUPS_MAX),
        Usage("cluster_backups", len(rows(ClusterBackupRow)), CLUSTER_BACKUPS_MAX),
        *(Usage(name, used, quotas.of(CLUSTER)[name]) for name, used in of_tables.items()),
        Usage("scalable_targets", targets, TARGETS_MAX),
        Usage("insight_rules", insight_rules, RULES_MAX),
        Usage("alarms", sum(not each.target for each in alarms), ALARMS_MAX),
        Usage("metrics_insights_alarms", with_query, INSIGHTS_ALARMS_MAX),
        Usage("users", len(rows(User)), QUOTAS["UsersPerAccount"]),
        Usage("groups", len(rows(Group)), QUOTAS["GroupsPerAccount"]),
        Usage("roles", len(rows(Role)), QUOTAS["RolesPerAccount"]),
        Usage("managed_policies", len(rows(ManagedPolicy)), QUOTAS["PoliciesPerAccount"]),
        Usage(
            "oidc_providers", len(rows(OidcProvider)), QUOTAS["OpenIdConnectProvidersPerAccount"]
        ),
        Usage("kms_keys", len(rows(KmsKey)), KEYS_MAX),
        Usage("kms_aliases", len(rows(KmsAlias)), ALIASES_MAX),
        Usage("kms_grants", len(rows(KmsGrant)), GRANTS_MAX),
        Usage("functions", len(rows(FunctionRow)), FUNCTIONS_MAX),
        Usage("function_versions", len(rows(VersionRow)), VERSIONS_MAX),
        Usage("function_aliases", len(rows(AliasRow)), VERSIONS_MAX),
        Usage("layer_versions", len(rows(LayerRow)), VERSIONS_MAX),
        Usage("event_source_mappings", len(rows(MappingRow)), MAPPINGS_MAX),
    )


class LimitWatch(Reconciler):
    """The reconciler that keeps the gauge of each limit, and logs when one has come near."""

    name = "limits"

    def __init__(self, view: CatalogView, registry: CollectorRegistry) -> None:
        self.schedule = Schedule(INTERVAL_S, retry_s=[FIRST_RUN_S])
        self._view = view
        self._near: set[str] = set()
        self._used = Gauge(
            "quorate_admin_limit_used_ratio",
            "The share of a cluster-wide limit that is used. At 1, requests for more are refused.",
            ["limit"],
            registry=registry,
        )

    def forget(self) -> None:
        """Report nothing, because another admin does it now."""
        self._near.clear()
        self._used.clear()

    async def reconcile(self) -> None:
        """Measure all limits."""
        measured = usages(self._view)
        for each in measured:
            self._used.labels(each.limit).set(each.used / each.allowed)
            if each.is_near and each.limit not in self._near:
                extra = {"limit": each.limit, "used": each.used, "allowed": each.allowed}
                log.warning("a limit is nearly reached", extra=extra)
        self._near = {each.limit for each in measured if each.is_near}
