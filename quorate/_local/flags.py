"""The flags of `quorate local`, and the flags that each of its parts would have as a process.

Every setting of `runtime.process.all_settings` is a flag here, with the default of `quorate up`, unless
`NOT_OFFERED` names it. So a new setting needs no work in this package.
"""

import argparse
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from catalog.regions import is_region_name
from cli.base.consent import add_consent
from cli.launching.up import add_endpoint_flags, why_not_in_regions
from cli.seeding.parser import KINDS, add_parameter_flag
from cli.up.cluster_file import ClusterFileError
from cli.up.local_cluster import STRETCH
from cli.up.stretch import choose_regions
from runtime.process.all_settings import REGION_TLS, SETTINGS
from runtime.settings import access as access_settings
from runtime.settings import audit as audit_settings
from runtime.settings import encryption as encryption_settings
from runtime.settings import general as settings
from runtime.settings import placement as placement_settings
from runtime.settings import stretch as stretch_settings
from runtime.settings import tls as tls_settings
from runtime.settings import tracing as tracing_settings
from runtime.settings.addresses import format_address
from runtime.settings.backups import BACKUP_STORE, BUCKETS, default_places
from runtime.settings.console import ADMIN_ADDRESS
from runtime.settings.flags import FlagParser, InitialMember, whole_number
from runtime.settings.listeners import REGION_URLS, dax_ports_of_region
from runtime.settings.setting import ADMIN, ROUTER, STORAGE
from runtime.settings.triggers import FUNCTION_ENDPOINT

NAME: Final = "local"
ZONE: Final = "az1"
PORT_MAX: Final = 65535
STRETCH_NAME: Final = f"{NAME}.{STRETCH}"
"""Stands for the stretch cluster where a region's name is expected, and names its folder. No region has a dot."""

NOT_OFFERED: Final = frozenset(
    setting.flag
    for setting in (
        # The composition decides these.
        settings.STORAGE_NAME,
        settings.STORAGE_AZ,
        settings.LINK_LISTEN,
        settings.HTTP_LISTEN,
        settings.ROUTER_GRPC_LISTEN,
        settings.METRICS_LISTEN,
        settings.ADVERTISE,
        settings.INITIAL_CLUSTER,
        settings.CATALOG,
        ADMIN_ADDRESS,
        FUNCTION_ENDPOINT,
        access_settings.ROOT_KEY_OUTPUT,
        settings.REGION_ENDPOINTS,
        settings.REGION_LISTEN,
        REGION_TLS,
        REGION_URLS,
        stretch_settings.STRETCH_CATALOG,
        stretch_settings.STRETCH_REGIONS,
        stretch_settings.STRETCH_ROUND_TRIP,
        stretch_settings.STRETCH_TLS,
        # These need several replicas or several processes.
        settings.SCRUB_INTERVAL,
        settings.CLOCK_DRIFT_MARGIN,
        settings.SNAPSHOT_RATE,
        settings.DELETION_PAUSE,
        settings.CLOCK_JUMP_MAX,
        settings.DISK_RESERVE,
        settings.HELD_LOG_PERCENT,
        settings.KEEP_DAMAGED,
        settings.ENGINE_MEMORY_MB,
        settings.BLOBS_FROM_MB,
        settings.REPLACE_AFTER,
        placement_settings.HOST_NAME,
        placement_settings.ONE_REPLICA_PER_ZONE,
        placement_settings.PREFERRED_ZONE,
        placement_settings.ROUND_TRIP,
        placement_settings.CROSS_ZONE_PAGES,
        settings.SCHEDULING,
        tls_settings.CLUSTER_TLS,
        tls_settings.CLUSTER_TLS_MODE,
        tls_settings.TLS_PROXY,
        tracing_settings.TRACE_ENDPOINT,
        tracing_settings.TRACE_SAMPLE,
    )
)
_WORDED_HERE: Final = (settings.DATA_DIR, settings.REGION, settings.ACCOUNT_ID, settings.LOG_FORMAT)


def build_parser() -> FlagParser:
    """The parser of `quorate local`."""
    parser = FlagParser(
        prog="quorate local",
        description="Run a DynamoDB for tests until Ctrl-C: one process, one replica, in memory.",
    )
    add_endpoint_flags(parser)
    parser.add_argument(
        "--data-dir",
        type=lambda text: Path(text) if text else None,
        metavar="DIR",
        help="keep the data there, durably (without it, nothing is written to disk)",
    )
    add_consent(
        parser, "--allow-reset", "let a reset, as before each test, delete all data in --data-dir"
    )
    parser.add_argument(
        "--seed",
        type=lambda text: Path(text) if text else None,
        nargs="+",
        metavar="PATH",
        help=f"begin with these tables and items, after a reset too: {KINDS}",
    )
    add_parameter_flag(parser, "--seed-parameter")
    parser.add_argument(
        "--lenient",
        action="store_true",
        help="for suites written for DynamoDB Local: accept unused attribute definitions with a warning, "
        "use its message for a Limit below 1, and answer GET / with 400",
    )
    parser.add_argument(
        "--parent-pid",
        type=whole_number(1, (1 << 31) - 1),
        metavar="PID",
        help="stop when this process ends, such as the test run that started the server",
    )
    parser.add_argument("--verbose", action="store_true", help="log more than warnings and errors")
    settings.LOG_FORMAT.add_to(parser)
    added = {*NOT_OFFERED, *(setting.flag for setting in _WORDED_HERE)}
    for setting in SETTINGS:
        if setting.flag not in added:
            added.add(setting.flag)
            setting.add_to_up(parser)
    return parser


def parse_flags(argv: Sequence[str]) -> argparse.Namespace:
    """Parse arguments and variables; `regions` then names at least one. Exits with status 2 on wrong usage."""
    parser = build_parser()
    flags: argparse.Namespace = parser.parse_args(argv)
    if flags.data_dir is None and any(each.partition("=")[0] == "--data-dir" for each in argv):
        parser.error(
            "argument --data-dir: it is empty, so nothing would be kept: name a folder, or leave it out"
        )
    flags.urls = {}  # by region, once it listens
    flags.host = flags.host.strip("[]")
    flags.seed = list(filter(None, flags.seed or ()))
    flags.regions = flags.regions or [flags.region]
    if flags.data_dir is not None and not is_region_name(flags.regions[0]):  # it names a folder
        parser.error(f"argument --region: {flags.region!r} is no name of a region")
    try:
        stored = flags.data_dir and flags.data_dir / STRETCH_NAME
        flags.stretched = choose_regions(stored, flags.regions)  # the stretch cluster's regions
    except ClusterFileError as error:
        parser.error(str(error))
    if flags.throughput != settings.THROUGHPUT_ENFORCED:
        # In one process, more partitions add no capacity. They only lift limits, which are not enforced.
        flags.split_read_units = flags.split_read_units or 0
        flags.split_write_units = flags.split_write_units or 0
    places = default_places(flags.data_dir, os.environ)  # what stays empty is in memory
    flags.backup_store = flags.backup_store or places[BACKUP_STORE.flag]
    flags.buckets = flags.buckets or places[BUCKETS.flag]
    count = len(flags.regions)
    if why := why_not_in_regions(flags, count):
        parser.error(why)
    if max(flags.http_port, flags.grpc_port) + count - 1 > PORT_MAX:
        parser.error(f"each region takes the next port, and ports end at {PORT_MAX}")
    if flags.http_port and flags.grpc_port and abs(flags.http_port - flags.grpc_port) < count:
        parser.error("--http-port and --grpc-port overlap")
    return flags


def region_address(region: str) -> str:
    """The name under which other regions of the process reach a region's router."""
    return f"{region}:5"


def _links_address(region: str) -> str:
    return f"{region}:1"


def flags_of(process: str, region: str, flags: argparse.Namespace) -> argparse.Namespace:
    """The flags of one of `PROCESSES` in a region, or in `STRETCH_NAME`. Inner addresses are names in memory."""
    place = [*flags.regions, STRETCH_NAME].index(region)

    def public(first_port: int) -> str:
        return format_address(flags.host, first_port and first_port + place)

    links = _links_address(region)
    grpc = {
        STORAGE: f"{region}:2",
        ADMIN: f"localhost:{place + 1}",
        ROUTER: public(flags.grpc_port),
    }
    endpoints = ",".join(f"{name}={region_address(name)}" for name in flags.regions)
    chosen = vars(flags) | {
        "name": NAME,
        "az": ZONE,
        "region": region,
        "data_dir": flags.data_dir and flags.data_dir / f"{NAME}-{region}",
        "link_listen": links,
        "http_listen": public(flags.http_port),
        "grpc_listen": grpc[process],
        "metrics_listen": f"{region}:4",
        "initial_cluster": [InitialMember(NAME, ZONE, links)],
        "catalog": [links],
        "audit": flags.audit or audit_settings.OFF,
        "encryption": flags.encryption or encryption_settings.OFF,
        "dax_ports": dax_ports_of_region(flags.dax_ports or "", place) if process == ROUTER else "",
        "backup_interval": flags.backup_interval or 0.0,  # tests count backups, and skip days
        "region_endpoints": endpoints if len(flags.regions) > 1 else None,
        # There is no second copy to compare with or to recover from.
        "scrub_interval": 0.0,
        "replace_after": 0.0,
        "keep_damaged": True,
    }
    if region in flags.stretched:
        chosen["stretch_catalog"] = (_links_address(STRETCH_NAME),)
    elif region == STRETCH_NAME:
        zone = flags.stretched[0]
        chosen |= {
            "region": STRETCH,
            "stretch_regions": flags.stretched,
            "az": zone,
            "initial_cluster": [InitialMember(NAME, zone, links)],
            "data_dir": flags.data_dir and flags.data_dir / STRETCH_NAME,
            "region_endpoints": None,
        }
    return argparse.Namespace(
        **{
            each.dest: each.default if chosen.get(each.dest) is None else chosen[each.dest]
            for each in SETTINGS
            if process in each.of
        }
    )
