"""Settings of the stretch cluster, which holds strong tables: how a region reaches it, and what its regions are."""

import argparse
from dataclasses import dataclass
from pathlib import Path

from catalog.regions import is_region_name
from catalog.stretch import MEMBERS
from runtime.settings.flags import address_list, whole_number
from runtime.settings.placement import ROUND_TRIP_MS_MAX
from runtime.settings.setting import ADMIN, ROUTER, OneOf, Setting, set_by
from runtime.settings.tls import folder


def three_regions(text: str) -> tuple[str, ...]:
    """An argparse `type`: the names of three different regions with commas between them, or nothing."""
    names = tuple(each.strip() for each in text.split(",")) if text.strip() else ()
    if names and not len(names) == len(set(names)) == MEMBERS:
        raise argparse.ArgumentTypeError(f"{text!r} does not name three different regions")
    for name in names:
        if not is_region_name(name):
            raise argparse.ArgumentTypeError(f"{name!r} is not the name of a region")
    return names


def _addresses(text: str) -> tuple[str, ...]:
    return tuple(address_list(text)) if text.strip() else ()


STRETCH_CATALOG: Setting[tuple[str, ...]] = Setting(
    flag="--stretch-catalog",
    of=(ROUTER, ADMIN),
    kind=_addresses,
    default=(),
    default_text="no strong tables",
    unit="HOST:PORT,...",
    is_in_up=True,
    up_default_text="those of the stretch cluster that --regions brings",
    help="link addresses of some storage nodes of the stretch cluster, which holds strong tables",
)
STRETCH_TLS: Setting[Path | None] = Setting(
    flag="--stretch-tls",
    of=(ROUTER, ADMIN),
    kind=folder,
    default=None,
    default_text="no encryption",
    unit="DIR",
    is_in_up=True,
    up_default_text="the folder of --cluster-tls, for the stretch cluster that --regions brings",
    help="reach the stretch cluster over mutual TLS, with its ca.crt and a router's tls.crt and tls.key from "
    "this folder",
)
STRETCH_ROUND_TRIP = Setting(
    flag="--stretch-round-trip-ms",
    of=(ROUTER, ADMIN),
    kind=whole_number(0, ROUND_TRIP_MS_MAX),
    default=0,
    unit="MS",
    is_in_up=True,
    help="the --round-trip-ms of the stretch cluster",
)
STRETCH_REGIONS: Setting[tuple[str, ...]] = Setting(
    flag="--stretch-regions",
    of=(ADMIN,),
    kind=three_regions,
    default=(),
    default_text="this cluster is a region",
    unit="A,B,C",
    help="make this cluster the stretch cluster of three regions, whose names are its zones; read once, when "
    "the cluster is new",
)
STRONG_TABLE_LIMITS = Setting(
    flag="--strong-table-limits",
    of=(ROUTER,),
    kind=OneOf("none", "aws"),
    default="none",
    is_in_up=True,
    help="aws: strong tables refuse transactions, time to live and local indexes, as on AWS; for tests of code "
    "that is to run there",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class StretchOptions:
    """How a region's router or admin reaches the stretch cluster. Its flags describe each setting."""

    catalog: tuple[str, ...] = set_by(STRETCH_CATALOG)
    round_trip_ms: int = set_by(STRETCH_ROUND_TRIP)
