"""The stretch cluster of `quorate up --regions`: its folder beside those of the regions, and how they find it.

`stretch-regions.json` marks a data directory as a stretch cluster's, and names its three regions. So the stretch
cluster, and each region, can be started again alone and without further flags.
"""

import json
import os
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Final

from catalog.regions import is_region_name
from catalog.stretch import MEMBERS
from cli.up.certificates import CLUSTER_CERTS
from cli.up.cluster_file import ClusterFileError
from cli.up.local_cluster import LOOPBACK, STRETCH, ZONES, UpOptions, storage_names
from cli.up.ports import PortBook, remembered_port
from runtime import durable
from runtime.settings.addresses import format_address
from runtime.settings.general import REGION_ENDPOINTS
from runtime.settings.listeners import DAX_PORTS, VPC_ENDPOINTS
from runtime.settings.placement import PREFERRED_ZONE, ROUND_TRIP
from runtime.settings.stretch import STRETCH_CATALOG, STRETCH_ROUND_TRIP, STRETCH_TLS
from runtime.settings.tls import CLUSTER_TLS
from runtime.settings.triggers import FUNCTION_CODE

REGIONS_FILE: Final = "stretch-regions.json"

_OF_REGIONS: Final = frozenset(
    setting.flag
    for setting in (
        STRETCH_CATALOG,
        STRETCH_TLS,
        STRETCH_ROUND_TRIP,
        REGION_ENDPOINTS,
        FUNCTION_CODE,
        DAX_PORTS,
        VPC_ENDPOINTS,
    )
)


def stretch_regions(data_dir: Path) -> tuple[str, ...]:
    """Return the regions of the stretch cluster in a directory; none if it holds no stretch cluster.

    Raises:
        ClusterFileError: The file that names them is damaged or cannot be read.
    """
    path = data_dir / REGIONS_FILE
    if not os.path.exists(
        path
    ):  # also in a folder that cannot be entered, which `preflight` explains
        return ()
    try:
        names = json.loads(path.read_bytes())
    except OSError as error:
        raise ClusterFileError(f"{path} cannot be read: {error.strerror}") from error
    except ValueError:
        names = None
    if not (
        isinstance(names, list)
        and all(isinstance(name, str) and is_region_name(name) for name in names)
        and len(names) == len(set(names)) == MEMBERS
    ):
        raise ClusterFileError(
            f"{path} is damaged: it must list the stretch cluster's three regions, as in "
            '["us-east-1", "us-east-2", "us-west-2"]'
        )
    return tuple(names)


def choose_regions(data_dir: Path | None, regions: Sequence[str]) -> tuple[str, ...]:
    """Return the regions of the stretch cluster in `data_dir`, or else the first three, if there are so many."""
    first = tuple(regions[:MEMBERS])
    stored = stretch_regions(data_dir) if data_dir else ()
    return stored or (first if len(first) == MEMBERS else ())


def store_regions(data_dir: Path, regions: Sequence[str]) -> None:
    """Mark a directory as that of a stretch cluster, unless it is marked. Raises `OSError`."""
    if not (data_dir / REGIONS_FILE).exists():
        durable.write_file(data_dir / REGIONS_FILE, json.dumps(list(regions)) + "\n")


def reserve_links(data_dir: Path) -> "closing[PortBook]":
    """Choose the ports of the stretch cluster's nodes before it starts, so that the regions can start beside it.

    Returns:
        The book that keeps other processes from the ports, until its block ends.
    """
    book = PortBook(data_dir)
    for use in _link_uses(stretch_regions(data_dir)):
        book.reserve(use, LOOPBACK)
    book.save()
    book.lend()
    return closing(book)


def as_stretch_cluster(options: UpOptions, regions: Sequence[str]) -> UpOptions:
    """Return the options of the stretch cluster, from those that the regions are started with too.

    What the regions are told about the stretch cluster, its certificates and its round trip, becomes its own
    setting. Ports for clients do not concern it.
    """
    given = options.passed_on
    passed_on = {flag: value for flag, value in given.items() if flag not in _OF_REGIONS}
    for theirs, ours in ((STRETCH_TLS, CLUSTER_TLS), (STRETCH_ROUND_TRIP, ROUND_TRIP)):
        if theirs.flag in given:
            passed_on[ours.flag] = given[theirs.flag]
    if given.get(PREFERRED_ZONE.flag) in ZONES:  # it is meant for the regions
        del passed_on[PREFERRED_ZONE.flag]
    return replace(
        options,
        stretch_regions=regions,
        region=STRETCH,
        storage_nodes=max(options.storage_nodes, MEMBERS),
        http_port=0,
        grpc_port=0,
        passed_on=passed_on,
    )


def has_cluster_beside(data_dir: Path) -> bool:
    """Return whether a directory is `DIR/REGION`, and `DIR/stretch` has a zone for that region."""
    data_dir = data_dir.absolute()
    return data_dir.name in stretch_regions(data_dir.parent / STRETCH)


def with_cluster_beside(options: UpOptions) -> UpOptions:
    """Return the options of a region in `DIR/REGION`, with the way to `DIR/stretch` if that has a zone for it."""
    beside, region = options.data_dir.parent / STRETCH, options.region
    regions = stretch_regions(beside) if options.data_dir.name == region else ()
    given = dict(options.passed_on)
    if given.get(PREFERRED_ZONE.flag) in regions:  # it is meant for the stretch cluster
        del given[PREFERRED_ZONE.flag]
    if region not in regions:
        return replace(options, passed_on=given)
    ports = [port for use in _link_uses(regions) if (port := remembered_port(beside, use))]
    if not ports:
        raise ClusterFileError(
            f"the ports of the stretch cluster are not known: run `quorate up --data-dir {beside}` first"
        )
    found = {STRETCH_CATALOG.flag: ",".join(format_address(LOOPBACK, port) for port in ports)}
    if CLUSTER_TLS.flag in given:  # the stretch cluster has got the same flag
        found[STRETCH_TLS.flag] = given[CLUSTER_TLS.flag]
    elif (beside / CLUSTER_CERTS).exists():
        found[STRETCH_TLS.flag] = str(beside / CLUSTER_CERTS)
    return replace(options, passed_on=found | given)


def _link_uses(regions: Sequence[str]) -> list[str]:
    return [f"{name}/link" for name, _ in storage_names(len(regions), zones=regions)]
