"""Assembles the console's own calls for one admin."""

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from math import isfinite
from typing import Annotated, Any

from msgspec import Meta, Struct

from admin.control.console.heat import STEPS_S, Heat
from admin.control.console.job_log import SHOWN_MAX, JobLog, job_of
from admin.control.console.overview import overview_of
from admin.control.console.survey import Survey, Surveyor
from admin.control.console.trail import TrailReader, TrailRequest
from admin.control.features import AdminContext, Feature
from admin.control.reconcilers import over_all_partitions
from admin.control.regions.gauges import ReplicaGauges
from admin.control.status.cluster_status import answering_zones
from admin.control.status.long_work import long_work
from admin.control.status.work_wording import share_of, show_work
from admin.control.strong_tables.state import fetch_stretch_state
from admin.control.tables.backfills import fetch_backfills
from catalog.tables.system_tables import SUBJECTS, is_system
from datamodel.errors import ResourceNotFoundError, ValidationError
from datamodel.signatures.verification import SKEW_S_MAX
from proto import admin_pb2
from runtime.audit.setup import AuditOptions
from runtime.cluster.key_names import KeyReader
from runtime.history.table import HistoryUnavailable
from runtime.process.relay import ANY_TABLE, Relayed


class Nothing(Struct, forbid_unknown_fields=True):
    """A request without members."""


class HeatRequest(Struct, forbid_unknown_fields=True):
    """The map of a table, or of its global `index`, over the last `minutes`."""

    table: Annotated[str, Meta(max_length=255)]
    index: Annotated[str, Meta(max_length=255)] = ""
    minutes: int = 15


class Views(Feature):
    """Answers the console's calls.

    Attributes:
        calls: By name, the type of a call's request and what answers it. That raises `DynamoDBError`.
    """

    def __init__(
        self,
        context: AdminContext,
        audit: AuditOptions,
        may_scan: Callable[[str], bool],
        silent_for: Callable[[str], float],
        replicas: ReplicaGauges,
        triggers: Callable[[], Sequence[admin_pb2.Trigger]],
        deletion_pause_s: Callable[[], float],
    ) -> None:
        """Assemble the feature. `Surveyor` describes `silent_for`."""
        nodes, history, platform = context.nodes, context.history, context.platform
        self._catalog = catalog = context.catalog
        self._client = client = context.client
        self._stretch, self._region = context.stretch, context.region
        self._replicas, self._triggers = replicas, triggers
        self._deletion_pause_s = deletion_pause_s
        self._wall_clock = clock = platform.wall_clock
        self._surveyor = Surveyor(catalog, client, nodes, silent_for, platform.now)
        self._job_log = JobLog(catalog, history, context.acts, clock)
        keys = KeyReader(catalog, client)
        self._heat = Heat(catalog, nodes, keys, self._surveyor, history, self._job_log, clock)
        trail = TrailReader(
            audit.table(catalog, client), audit.file, lambda: clock() + SKEW_S_MAX, may_scan
        )
        self._overview: tuple[Survey | None, dict[str, Any]] = None, {}
        self.reconcilers = (self._heat, self._job_log)
        self.calls: dict[str, tuple[type[Struct], Callable[[Any, Relayed], Any]]] = {
            "AuditTrail": (TrailRequest, lambda request, _: trail.search(request)),
            "HeatMap": (HeatRequest, self._heat_map),
            "Jobs": (Nothing, self._jobs),
            "Overview": (Nothing, self._show_overview),
        }

    async def stop(self) -> None:
        """Stop polling the nodes."""
        self._surveyor.stop()

    async def _show_overview(self, _request: Nothing, _relayed: Relayed) -> dict[str, Any]:
        survey = await self._surveyor.survey()
        if self._overview[0] is not survey:
            view = self._catalog.view
            zones = answering_zones(view, survey.reports)
            show = partial(
                overview_of,
                survey=survey,
                stretch=await fetch_stretch_state(view, self._stretch, self._region, zones),
                region=self._region,
                verdicts=self._replicas.verdicts,
                triggers=self._triggers(),
                is_catalog_current=self._catalog.is_current,
                cluster_id=self._client.cluster_id,
                now_ms=int(self._wall_clock() * 1000),
            )
            self._overview = survey, await over_all_partitions(self._catalog.view, show)
        pause_s = self._deletion_pause_s()
        return self._overview[1] | {"deletion_pause_s": pause_s if isfinite(pause_s) else None}

    async def _heat_map(self, request: HeatRequest, relayed: Relayed) -> dict[str, Any]:
        if request.minutes not in STEPS_S:
            raise ValidationError(f"minutes must be one of {', '.join(map(str, STEPS_S))}")
        table = self._catalog.view.tables.get(request.table)
        if table is None or is_system(table):
            raise ResourceNotFoundError(f"There is no table {request.table}.")
        if table.is_remote:
            raise ValidationError(
                "A strong table has no heat map: its partitions are in the stretch cluster."
            )
        numbers = {"": 0} | {index.name: index.number for index in table.global_indexes}
        if request.index not in numbers:
            raise ResourceNotFoundError(f"The table has no global index {request.index}.")
        shows_keys = (
            relayed.readable_table_id in (table.table_id, ANY_TABLE) and not table.key_refusal
        )
        found = await self._heat.heat_map(
            table, numbers[request.index], request.minutes, shows_keys=shows_keys
        )
        return found | {
            "indexes": [index.name for index in table.global_indexes],
            "key_refusal": table.key_refusal,
        }

    async def _jobs(self, _request: Nothing, _relayed: Relayed) -> dict[str, Any]:
        view = self._catalog.view
        survey = await self._surveyor.survey()
        shares = {}
        if backfills := await fetch_backfills(self._client, view, ""):
            items: Counter[int] = Counter()
            for each in survey.partitions:
                items[each.table_id] += 0 if each.row and each.row.index else each.items
            shares = {
                place: min(1.0, backfill.scanned / max(items[place[0]], 1))
                for place, backfill in backfills.items()
            }
        now_ms = int(self._wall_clock() * 1000)
        work = await over_all_partitions(
            view, lambda seen: long_work(seen, survey.heads(), survey.contents(), backfills, now_ms)
        )
        ended, problem = self._job_log.unwritten()[::-1][:SHOWN_MAX], ""
        try:
            ended = await self._job_log.ended()
        except HistoryUnavailable as error:
            problem = str(error)
        rows = [row for row in view.jobs.values() if row.table_name not in SUBJECTS]
        rows.sort(key=lambda row: row.created_ms)
        return {
            "running": [job_of(view, row, shares) for row in rows[:SHOWN_MAX]],
            "running_count": len(rows),
            "work": [
                {**show_work(each)._asdict(), "share": share_of(each)} for each in work[:SHOWN_MAX]
            ],
            "ended": ended,
            "history_problem": problem,
        }
