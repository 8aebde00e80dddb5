"""`quorate up`: its flags, and what they mean for the cluster that is started."""

import argparse
import os
import sys
from pathlib import Path
from typing import Any

from catalog.regions import have_numbers_of_their_own, is_region_name
from cli.connecting.flags import add_data_dir
from cli.up import keys, stretch
from cli.up.cluster_file import CannotStart
from cli.up.held_nodes import held_nodes
from cli.up.key_checks import check_held_encryption, check_master_key_place
from cli.up.local_cluster import PASSED_ON, ROUTERS_MAX, STORAGE_NODES_MAX, STRETCH, UpOptions
from cli.up.ports import PORTS_FILE
from runtime.process.all_settings import REGION_TLS, SETTINGS
from runtime.process.key_files import BadKey, root_key_of
from runtime.process.leveldb_binding import MissingBinding, plyvel
from runtime.process.logging_setup import configure_logging
from runtime.process.master_key_source import master_keys_of
from runtime.settings.addresses import check_loopback, format_address, must_enforce
from runtime.settings.backups import BACKUP_STORE, BUCKETS, default_places
from runtime.settings.flags import whole_number
from runtime.settings.general import INSECURE, LOG_FORMAT, NO_FSYNC, REGION_LISTEN
from runtime.settings.listeners import dax_ports_of_region, load_vpc_endpoints, parse_ports
from runtime.settings.protections import check_clients_tls, check_functions, check_spelling
from runtime.settings.tls import TLS_PROXY


def _account_id(text: str) -> str:
    if not (len(text) == 12 and text.isascii() and text.isdigit()):
        raise argparse.ArgumentTypeError("an account id has twelve digits")
    return text


def _regions(text: str) -> list[str]:
    names = [name for name in text.split(",") if name]
    for name in names:
        if not is_region_name(name):
            raise argparse.ArgumentTypeError(f"{name!r} is no name of a region")
    if not have_numbers_of_their_own(names) or len(set(names)) != len(names):
        raise argparse.ArgumentTypeError("these regions cannot be told apart: choose other names")
    return names


def add_endpoint_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags for ports, regions and account, which `quorate local` has too."""
    port = whole_number(0, 65535)
    parser.add_argument(
        "--http-port",
        type=port,
        default=8000,
        metavar="N",
        help="the port of the DynamoDB API and the console; 0 picks a free one (default: 8000)",
    )
    parser.add_argument(
        "--grpc-port",
        type=port,
        default=50051,
        metavar="N",
        help="the port of the gRPC API; 0 picks a free one (default: 50051)",
    )
    parser.add_argument(
        "--host",
        default="127.0.0.1",
        help="the address to listen on; beyond loopback, see --tls and --insecure (default: 127.0.0.1)",
    )
    parser.add_argument(
        "--region",
        default="us-east-1",
        help="the region's name, as it appears in ARNs (default: us-east-1)",
    )
    parser.add_argument(
        "--regions",
        type=_regions,
        metavar="NAME,NAME,...",
        help="run a cluster for each of these regions, on consecutive ports; tables can have replicas in all "
        "of them, and strong tables in the first three",
    )
    parser.add_argument(
        "--account-id",
        type=_account_id,
        default="000000000000",
        help="the account's id, as it appears in ARNs (default: 000000000000)",
    )


def why_not_in_regions(flags: argparse.Namespace, count: int) -> str:
    """Return why so many regions on one machine cannot have these flags; empty if they can."""
    if count <= 1:
        return ""
    if flags.vpc_endpoints:
        return "--vpc-endpoints is for a single region"
    try:
        last = parse_ports(dax_ports_of_region(flags.dax_ports or "", count - 1))
    except argparse.ArgumentTypeError as error:
        return str(error)
    dax_ports = range(parse_ports(flags.dax_ports or "").start, last.stop)
    for flag, first in (("--http-port", flags.http_port), ("--grpc-port", flags.grpc_port)):
        # Routers share their ports, so the clash would not make a start fail.
        if first and any(port in dax_ports for port in range(first, first + count)):
            return f"--dax-ports and {flag} overlap, because each region takes the next ports"
    return ""


def add_up(commands: Any) -> None:
    """Add `quorate up` to the subcommands."""
    up = commands.add_parser(
        "up",
        help="run a local cluster in the foreground",
        description="Run a local cluster in the foreground until Ctrl-C. Data stays in --data-dir.",
    )
    up.set_defaults(run=_up)
    add_data_dir(up)
    add_endpoint_flags(up)
    up.add_argument(
        "--storage-nodes",
        type=whole_number(1, STORAGE_NODES_MAX),
        metavar="N",
        help="the number of storage nodes, spread over az1, az2 and az3; those that --data-dir has are always "
        "started (default: 3, or as many as it has)",
    )
    up.add_argument(
        "--routers",
        type=whole_number(1, ROUTERS_MAX),
        metavar="N",
        help="the number of routers (default: 1)",
    )
    up.add_argument(
        "--nodes-per-host",
        type=whole_number(1, ROUTERS_MAX),
        metavar="N",
        help="run this many storage nodes and this many routers, unless their own flags are given; each uses "
        "one core",
    )
    for setting in SETTINGS:
        if setting.is_in_up or setting in (*keys.FILE_SETTINGS, REGION_LISTEN):
            setting.add_to_up(up)
    up.add_argument(
        "--no-stretch",
        action="store_true",
        help="with three --regions or more, do not run the stretch cluster, which holds strong tables",
    )
    up.add_argument(
        "--no-restart", action="store_true", help="do not restart processes that have ended"
    )
    NO_FSYNC.add_to(up)
    up.add_argument(
        "--verbose",
        action="store_true",
        help="show the logs on the terminal, instead of keeping them in --data-dir",
    )
    TLS_PROXY.add_to(up)
    INSECURE.add_to(up)
    LOG_FORMAT.add_to(up)


def _regions_to_stretch(flags: argparse.Namespace, data_dir: Path) -> tuple[str, ...]:
    """Return the regions of the stretch cluster that `--regions` brings; none if it brings none."""
    if flags.no_stretch or flags.stretch_catalog:
        return ()
    regions = stretch.choose_regions(data_dir / STRETCH, flags.regions)
    if regions and STRETCH in flags.regions:
        raise CannotStart(
            f"the folder {STRETCH!r} is the stretch cluster's: give the region another name, or pass --no-stretch"
        )
    return regions


def _whole_folder(data_dir: Path, region: str) -> Path:
    """Return the data directory of `up --regions` if `data_dir` is one of its parts, and otherwise `data_dir`."""
    is_part = data_dir.name == STRETCH or data_dir.name == region
    return data_dir.parent if is_part and os.path.exists(data_dir.parent / PORTS_FILE) else data_dir


def _up(flags: argparse.Namespace) -> int:
    from cli.up.outputs import logs_go_to_file
    from cli.up.supervisor import run_cluster
    from runtime.process.logging_setup import log_to_person  # slow to import

    in_file = logs_go_to_file(flags.log_format, flags.verbose, sys.stderr)
    if in_file:
        log_to_person(sys.stderr)
    else:
        configure_logging("supervisor", "json" if flags.log_format == "json" else "text")
    host = flags.host.strip("[]")
    listen = format_address(host, flags.http_port)
    listens = [listen, *(each.listen for each in load_vpc_endpoints(flags.vpc_endpoints or ""))]
    if must_enforce(listens, flags.auth, flags.insecure):
        flags.auth = "enforce"  # for the admin too, which stays on loopback
    else:
        check_loopback(listen, flags.insecure)
    check_spelling(os.environ)
    check_clients_tls(flags, listens)
    if flags.auth == "enforce":
        check_functions(flags)
    checks_callers = flags.auth in ("report", "enforce")
    for setting in keys.SECRET_SETTINGS:
        setattr(flags, setting.dest, os.environ.get(setting.variable))
    try:
        master_keys_of(flags)
        root_key = root_key_of(flags)
        plyvel()  # one message here, rather than one in the log of each storage node
    except (BadKey, MissingBinding) as error:
        raise CannotStart(str(error)) from None
    if why := why_not_in_regions(flags, len(flags.regions or ())):
        raise CannotStart(why)
    if flags.regions and flags.region_listen:
        raise CannotStart(
            "--region-listen is for a single region; --regions chooses such ports itself"
        )
    data_dir = flags.data_dir.resolve()
    stretch_regions = stretch.stretch_regions(data_dir)
    if stretch_regions and flags.regions:
        raise CannotStart(
            f"{data_dir} holds a stretch cluster; --regions needs the folder above it"
        )
    places = default_places(data_dir.parent if stretch_regions else data_dir, os.environ)
    flags.buckets = flags.buckets or places[BUCKETS.flag]
    flags.backup_store = flags.backup_store or default_places(data_dir, {})[BACKUP_STORE.flag]
    check_master_key_place(flags, _whole_folder(data_dir, flags.region))
    if not flags.regions:
        check_held_encryption(
            flags, data_dir, [data_dir / name for name, _ in held_nodes(data_dir)]
        )
    if flags.regions:
        from cli.up.local_regions import run_regions

        return run_regions(
            flags.regions,
            [*flags.arguments, BUCKETS.flag, flags.buckets],
            data_dir,
            host,
            flags.http_port,
            flags.grpc_port,
            stretch_regions=_regions_to_stretch(flags, data_dir),
            # Each region can then restore what another has backed up.
            shared_store=[BACKUP_STORE.flag, flags.backup_store],
            dax_ports=flags.dax_ports or "",
            has_urls=bool(flags.region_urls),
            logs_are_files=in_file,
            checks_callers=checks_callers,
            has_tls=flags.tls is not None,
            has_cluster_tls=flags.cluster_tls is not None,
            has_root_key=root_key is not None,
            has_master_key=keys.has_master_key(flags),
        )
    options = UpOptions(
        data_dir=data_dir,
        http_port=flags.http_port,
        grpc_port=flags.grpc_port,
        storage_nodes=flags.storage_nodes or flags.nodes_per_host or 0,
        routers=flags.routers or flags.nodes_per_host or 1,
        restart=not flags.no_restart,
        region=flags.region,
        account_id=flags.account_id,
        insecure=flags.insecure,
        tls_proxy=flags.tls_proxy,
        checks_callers=checks_callers or root_key is not None,
        inherits_region_tls=REGION_TLS.variable in os.environ,
        log_format=flags.log_format,
        is_verbose=flags.verbose,
        is_one_region=flags.regions is not None,  # (it is empty then: see `local_regions`)
        fsync=not flags.no_fsync,
        host=host,
        master_key_file=flags.master_key_file and flags.master_key_file.absolute(),
        makes_master_key=not keys.has_master_key(flags),
        root_key_file=flags.root_key_file and flags.root_key_file.absolute(),
        region_listen=flags.region_listen,
        variables=flags.variables,
        passed_on={
            flag: ",".join(value) if isinstance(value, tuple) else str(value)
            for flag in PASSED_ON
            if (value := getattr(flags, flag[2:].replace("-", "_"))) is not None
        },
    )
    if stretch_regions:
        options = stretch.as_stretch_cluster(options, stretch_regions)
    elif not flags.stretch_catalog:
        options = stretch.with_cluster_beside(options)
    if not options.fsync:
        print(
            "quorate: --no-fsync: acknowledged writes WILL be lost when machines fail",
            file=sys.stderr,
        )
    try:
        return run_cluster(options)
    except OSError as error:
        raise CannotStart(f"cannot use {options.data_dir}: {error.strerror}") from error
