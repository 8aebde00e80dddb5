"""Settings that say where a cluster's processes are: on which hosts, and how far apart."""

from runtime.settings.encryption import OFF, ON
from runtime.settings.flags import whole_number
from runtime.settings.setting import ADMIN, PROCESSES, ROUTER, STORAGE, OneOf, Setting, switch

ROUND_TRIP_MS_MAX = 250
"""The longest round trip under which the longest follower lease (`raft.group.Settings`) is renewed in time."""

HOST_NAME = Setting(
    flag="--host-name",
    of=(STORAGE,),
    kind=str,
    default="",
    unit="NAME",
    help="the machine's name, the same for all nodes on it, so that it never gets two replicas of a "
    "partition",
    default_text="the node's name",
)
ONE_REPLICA_PER_ZONE = Setting(
    flag="--one-replica-per-zone",
    of=(ADMIN,),
    kind=switch,
    default=False,
    help="never put two replicas of a partition in one zone, even while a zone is lost; set the same on "
    "all admins",
)
PREFERRED_ZONE = Setting(
    flag="--preferred-zone",
    of=(ADMIN,),
    kind=str,
    default="",
    unit="ZONE",
    help="the zone whose storage nodes lead all partitions while they can, so that requests from there are "
    "quickest; set the same on all admins",
    default_text="none: leaders follow load",
    is_in_up=True,
)
CROSS_ZONE_PAGES = Setting(
    flag="--cross-zone-pages",
    of=(ROUTER,),
    kind=OneOf(ON, OFF),
    default=ON,
    is_in_up=True,
    help="send large eventually consistent pages to idle replicas in other zones while the nearest is busy; "
    "never with --round-trip-ms, or for strong tables",
)
ROUND_TRIP = Setting(
    flag="--round-trip-ms",
    of=PROCESSES,
    kind=whole_number(0, ROUND_TRIP_MS_MAX),
    default=0,
    unit="MS",
    help=f"the longest round trip between two zones, at most {ROUND_TRIP_MS_MAX}; leases and timeouts grow "
    "with it",
)
