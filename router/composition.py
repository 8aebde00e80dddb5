"""Assembles a router without its servers. `main.py` adds HTTP and gRPC; the simulator enters at `dispatch`."""

import asyncio
from collections.abc import Coroutine, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from catalog.access_rows import AuthMode
from catalog.rows import REGIONS, SettingRow
from catalog.tables.change_limits import SERVICE_CHANGE_LIMITS, ChangeLimits
from datamodel.api.wording import WORDINGS
from proto.wire.features import USES_STRETCH
from router.access.permissions.gate import authorise_table
from router.access_control import AccessControl
from router.admission.answer_budget import ANSWER_BYTES_MAX
from router.admission.flows import Admission
from router.admission.throughput import Throughput
from router.context import Caller, Dispatch, RequestContext, Services
from router.dispatch import LARGE_BODIES_BYTES_MAX, Dispatcher
from router.measuring.measures import Measures
from router.metrics import RouterMetrics
from router.operations.handlers import HANDLERS
from router.regions.service import add_region_service
from router.routing.clusters import Cluster
from router.routing.index_freshness import IndexFreshness
from router.routing.partition_map import PartitionMap
from router.routing.stretch_client import for_requests
from router.services.sts.discovery import fetch_keys
from router.services.sts.issuer_keys import IssuerKeys
from router.slow_requests.log import SlowLog
from router.streams.follow import follow
from router.streams.shared_reader import SharedReaders
from runtime.access.auth_mode import AuthModeFollower
from runtime.access.authentication import Authenticator
from runtime.access.identities import Identities
from runtime.access.keyring_watch import KeyringWatch
from runtime.access.kms_cipher import KmsCipher
from runtime.access.secret_cipher import SecretCipher
from runtime.archive.identity import for_reader
from runtime.audit.setup import NO_AUDIT, AuditOptions
from runtime.audit.source import TrailSource
from runtime.audit.trail import Trail
from runtime.cluster.catalog import CatalogClient
from runtime.encryption.forgeries import ForgeryCheck
from runtime.encryption.key_permissions import KeyPermissions
from runtime.encryption.store_keys import CatalogStoreKeys
from runtime.encryption.table_keys import KeyServiceOptions, TableKeys
from runtime.history.history import History
from runtime.history.table import HistoryUnavailable
from runtime.objects.store import ObjectStore
from runtime.process.access import AccessOptions, may_be_ready
from runtime.process.admin_line import AdminLine
from runtime.process.platform import Platform, connect, connect_stretch, with_cluster_clock
from runtime.process.stores import new_sightings
from runtime.settings import general as settings
from runtime.settings.access import AUTH_REFRESH, OIDC_ISSUERS
from runtime.settings.audit import AUDIT_ITEMS
from runtime.settings.encryption import ON, TRUST_PLAIN_BACKUPS
from runtime.settings.history import HISTORY_DAYS
from runtime.settings.listeners import REGION_URLS, DaxOptions, parse_region_urls
from runtime.settings.oidc_issuers import parse_issuers
from runtime.settings.placement import CROSS_ZONE_PAGES, ROUND_TRIP
from runtime.settings.setting import set_by
from runtime.settings.stretch import STRONG_TABLE_LIMITS, StretchOptions
from runtime.settings.tracing import SLOW_REQUEST, TRACE_SAMPLE


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The settings of a router. Its flags describe each of them."""

    name: str
    az: str
    catalog: Iterable[str]
    region: str
    account_id: str
    validation_wording: str = set_by(settings.VALIDATION_WORDING)
    ttl_change_interval_s: float = set_by(settings.TTL_CHANGE_INTERVAL)
    strong_table_limits: str = set_by(STRONG_TABLE_LIMITS)
    round_trip_ms: int = set_by(ROUND_TRIP)
    cross_zone_pages: str = set_by(CROSS_ZONE_PAGES)
    index_wait_ms: int = set_by(settings.INDEX_WAIT)
    access: AccessOptions = field(default_factory=AccessOptions)
    key_services: KeyServiceOptions = field(default_factory=KeyServiceOptions)
    trusted_prefixes: str = set_by(TRUST_PLAIN_BACKUPS)
    dax: DaxOptions = field(default_factory=DaxOptions)
    auth_refresh_s: float = set_by(AUTH_REFRESH)
    oidc_issuers: str = set_by(OIDC_ISSUERS)
    region_urls: str = set_by(REGION_URLS)
    audit: AuditOptions = NO_AUDIT
    history_days: int = set_by(HISTORY_DAYS)
    audit_items: str = set_by(AUDIT_ITEMS)
    trace_sample: float | None = set_by(TRACE_SAMPLE)
    slow_request_ms: int = set_by(SLOW_REQUEST)
    stretch: StretchOptions = field(default_factory=StretchOptions)
    change_limits: ChangeLimits = SERVICE_CHANGE_LIMITS
    enforces_throughput: bool = True
    answer_bytes_max: int = ANSWER_BYTES_MAX
    large_bodies_bytes_max: int = LARGE_BODIES_BYTES_MAX


class Router:
    """One router.

    Attributes:
        clock: Tells the cluster's time.
        client: Its links to the cluster.
        catalog: Its copy of the catalog.
        stretch: Its connection to the stretch cluster; None if it has none.
        secret_cipher: Encrypts and decrypts secrets.
        auth_mode: Whether it checks its callers.
        metrics: What it counts.
        measures: Takes what it counts into the history.
        services: What its handlers use.
        slow_log: Its slow requests.
        dispatch: Executes a request.
        refuse_waiting: Throttles all requests that wait, because the router stops.
        follow_stream: Follows a stream: its ARN, where to start, where to go on.
        add_region_service: Adds the service for other regions to a gRPC server.
    """

    def __init__(self, options: Options, platform: Platform) -> None:
        """Assemble a router. Call this in a coroutine or callback of the loop that it is to run on."""
        self._loop = asyncio.get_running_loop()
        self._tasks: set[asyncio.Task[None]] = set()
        platform, self.clock = with_cluster_clock(platform)
        self._registry = platform.registry
        self.metrics = RouterMetrics()
        self.client = connect(
            platform,
            "router",
            options.name,
            options.az,
            options.catalog,
            options.round_trip_ms / 1000,
            USES_STRETCH if options.stretch.catalog else 0,
            self.clock,
        )
        self.client.pages.crosses_zones = (
            options.cross_zone_pages == ON and not options.round_trip_ms
        )
        self.catalog = CatalogClient(self.client)
        self.secret_cipher = SecretCipher(
            self.catalog, options.access.master_keys, platform.random_bytes
        )
        self.keyring_watch = KeyringWatch(self.catalog, self.secret_cipher, options.name)
        self.auth_mode = AuthModeFollower(
            self.catalog, options.access.mode, options.access.may_be_open
        )
        regional = Cluster(
            self.client,
            self.catalog,
            IndexFreshness(options.index_wait_ms),
            round_trip_s=options.round_trip_ms / 1000,
        )
        self.stretch = connect_stretch(platform, options.stretch, options.name, options.region)
        stretch = None
        if self.stretch is not None:
            freshness = IndexFreshness(options.index_wait_ms)
            stretch = Cluster(
                for_requests(self.stretch.client),
                self.stretch.catalog,
                freshness,
                round_trip_s=options.stretch.round_trip_ms / 1000,
            )
        self._throughput = Throughput(
            self.client,
            platform.wall_clock,
            name=f"{options.name}.{platform.random_bytes(8).hex()}",
            region=options.region,
            account_id=options.account_id,
            enforces=options.enforces_throughput,
        )
        # The catalog notifies these parts of its changes in the order in which they are made here.
        tables = PartitionMap(regional, self.metrics, platform.now, self._spawn, stretch)
        history = History(self.catalog, self.client, platform.wall_clock, options.history_days)
        self.measures = Measures(history, self.catalog, tables, platform.wall_clock)
        access = self._assemble_access(options, platform)
        self.services = services = Services(
            regional,
            tables,
            self.metrics,
            options.region,
            options.account_id,
            platform.now,
            platform.wall_clock,
            self._throughput,
            stretch=stretch,
            ttl_change_interval_s=options.ttl_change_interval_s,
            has_aws_strong_limits=options.strong_table_limits == "aws",
            audit_table=options.audit.table_name,
            change_limits=options.change_limits,
            random_bytes=platform.random_bytes,
            open_channel=platform.open_region_channel,
            answer_bytes_max=options.answer_bytes_max,
            access=access,
            archive_store=self._archive_store(options, platform, access.table_keys),
            backup_hold=platform.backup_hold,
            is_in_memory=platform.is_in_memory,
            is_time_agreed=lambda: self.clock.is_agreed,
            history=history,
            count_event=self.measures.count,
            dax=options.dax,
            trigger_line=AdminLine(platform.open_channel),
            admin_line=AdminLine(platform.open_channel),
        )
        self.slow_log = SlowLog(services, options.slow_request_ms)
        self._http = platform.http
        self._set_mode(self.auth_mode.mode)
        self.auth_mode.subscribe(self._set_mode)
        self.auth_mode.subscribe(lambda _: access.mode_known.set())
        self._follow_regions(options)
        self._trail = self._open_trail(options, platform)
        self.trail_source = TrailSource(
            options.audit, self._trail, platform.wall_clock, options.audit_items
        )
        self.follow_stream = partial(follow, services=services, readers=SharedReaders(services))
        self.add_region_service = partial(add_region_service, services)
        services.admission = Admission(
            platform.now,
            self.client.call_later,
            tables,
            services.answers,
            self.metrics,
            options.large_bodies_bytes_max,
        )
        dispatcher = Dispatcher(
            services,
            HANDLERS,
            WORDINGS[options.validation_wording],
            options.large_bodies_bytes_max,
            services.admission,
        )
        self.dispatch: Dispatch = dispatcher.dispatch
        self.refuse_waiting = dispatcher.refuse_waiting
        if platform.tracer is not None:
            from router.tracing.sampling import sampling

            self.dispatch = sampling(platform.tracer, options.trace_sample, services, dispatcher)

    def _assemble_access(self, options: Options, platform: Platform) -> AccessControl[Caller]:
        catalog, region, account_id = self.catalog, options.region, options.account_id
        table_keys = TableKeys(
            catalog, self.secret_cipher, platform, options.key_services, region, account_id
        )
        identities = Identities(catalog, self.secret_cipher, account_id, platform.random_bytes)
        authenticator = Authenticator(
            catalog,
            identities,
            region,
            platform.now,
            platform.wall_clock,
            options.access.stale_max_s,
            options.auth_refresh_s,
            lambda: self.client.cluster_id,
        )
        issuer_keys = IssuerKeys(
            parse_issuers(options.oidc_issuers),
            platform.now,
            partial(fetch_keys, http=platform.http),
        )
        return AccessControl(
            platform.now,
            identities=identities,
            secret_cipher=self.secret_cipher,
            kms_cipher=KmsCipher(options.access.master_keys, platform.random_bytes),
            table_keys=table_keys,
            key_permissions=KeyPermissions(catalog.view, region, account_id),
            authenticator=authenticator,
            find_issuer_keys=issuer_keys.find,
            refusals=self.metrics.refusals,
        )

    @property
    def is_ready(self) -> bool:
        """Whether the router has a copy of the catalog that it may serve from, and the cluster's master key."""
        return (
            self.catalog.is_ready
            and not self.client.continuity.is_suspect
            and may_be_ready(self.auth_mode, self.keyring_watch)
        )

    def services_for(self, _context: RequestContext) -> Services:
        """Return the services that take a request. A router has only one set."""
        return self.services

    def _archive_store(
        self, options: Options, platform: Platform, table_keys: TableKeys
    ) -> ObjectStore | None:
        """Return the backup store, behind encryption with the cluster's keys; None if there is no store."""
        view, given = self.catalog.view, platform.archive_store
        if given is None:
            return None
        guarded = for_reader(given, platform.archive_place, view, new_sightings(platform))
        platform = replace(platform, archive_store=guarded)
        forgery_check = ForgeryCheck(
            view, lambda: self.client.cluster_id, platform.now, options.trusted_prefixes
        )
        return CatalogStoreKeys(view, self.secret_cipher, table_keys, platform, forgery_check).store

    def _follow_regions(self, options: Options) -> None:
        """Keep `AccessControl.other_regions` up to date."""
        urls = parse_region_urls(options.region_urls)

        def update(old: SettingRow | None, new: SettingRow | None) -> None:
            if (row := new or old) is not None and row.name == REGIONS:
                self.services.access.other_regions = {
                    name: urls.get(name, "")
                    for name in (() if new is None else new.values)
                    if name != options.region
                }

        self.catalog.watch(SettingRow, update)

    def _open_trail(self, options: Options, platform: Platform) -> Trail | None:
        sink = options.audit.sink(self.catalog, self.client)
        if sink is None:
            if options.audit_items:
                raise OSError("--audit-items has no effect while --audit is off")
            return None
        from router.audit.recorder import Recorder  # `quorate local` starts faster without it

        trail = Trail(sink, platform, options.name, options.region, options.account_id)
        recorder = Recorder(trail, options.audit_items, options.audit.records_while_open)
        recorder.attach(self.services.access)
        return trail

    def _set_mode(self, mode: AuthMode) -> None:
        self.services.access.set_mode(mode)
        self.services.authorise = None if mode is AuthMode.OPEN else authorise_table

    def _spawn(self, coroutine: Coroutine[Any, Any, None]) -> None:
        task = self._loop.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def start(self) -> None:
        """Begin to connect to the cluster, and to follow its catalog."""
        self.clock.start(self._registry)
        self.client.start()
        self.catalog.start()
        self.auth_mode.start()
        if self.stretch is not None:
            self.stretch.start(self.client, self.catalog)

    async def skip(self, seconds: float) -> None:
        """Age what the monotonic clock measures: throughput. For `quorate local`, between requests."""
        await self._throughput.skip(seconds, self.services.tables.entries())
        with suppress(HistoryUnavailable):
            await self.write_history()

    async def write_history(self) -> None:
        """Write all that was counted so far, now. Raises `HistoryUnavailable`."""
        self.measures.record_all()
        await self.services.history.journal.write()

    async def stop(self) -> None:
        """Leave the cluster."""
        if self._trail is not None:
            await self._trail.stop()
        self.slow_log.stop()
        self.measures.stop()
        await self.services.history.stop()
        self._throughput.stop()
        self.auth_mode.stop()
        self.keyring_watch.stop()
        self.services.access.authenticator.stop()
        self._http.close()
        if self.stretch is not None:
            await self.stretch.stop()
        await self.catalog.stop()
        self.clock.stop()
        self.client.stop()
