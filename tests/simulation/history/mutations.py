"""Bugs with which the product agrees with itself, so that only the clients' history shows them."""

from typing import NamedTuple

from msgspec import structs

from admin.control.access.rotation import Rotation
from admin.control.backups.backup_jobs import BackupJobs
from cli.recovery.survey import Survey
from datamodel.items.global_indexes import GlobalIndex
from router.operations import put_item, update_item
from runtime.cluster import client, table_rules
from storagenode.replicas.replica import Replica
from storagenode.workers.expiry.expirer import Expirer
from tests.simulation.clusters.mutations.harms import CALM_FEEDS
from tests.simulation.groups.recovery.mutations import ONE_SURVIVOR
from tests.simulation.mixed.events import Backup
from tests.simulation.mixed.play import Run as MixedRun
from tests.simulation.parts import Preset
from tests.simulation.patching import Patch
from tests.simulation.planted import Harm


class Bug(NamedTuple):
    """A planted bug, and the name of the simulator that must find it."""

    simulator: str
    harm: Harm
    patches: list[Patch]


def _wrapped(owner, name, wrapper):
    """Return the patch that calls `wrapper` in place of a function, with that function as its first argument."""
    original = getattr(owner, name)
    return [(owner, name, lambda *given, **named: wrapper(original, *given, **named))]


def _put_without(attribute):
    def normalise(original, item):
        return original({name: value for name, value in item.items() if name != attribute})

    return _wrapped(put_item, "normalise_read_only", normalise)


def _rules_with(**changes):
    def rules(original, *given, **named):
        return structs.replace(original(*given, **named), **changes)

    return _wrapped(table_rules, "TableRules", rules)


def _add_to_one_item(original, key):
    return original({"pk": {"S": "a"}})


def _run_ahead(original, expirer, *given, **named):
    original(expirer, *given, **named)
    clock = expirer._wall_clock
    expirer._wall_clock = lambda: clock() + 40


def _project_all(original, index, schema):
    return None


def _overlook_tables(original, survey, group):
    copies = original(survey, group)
    return [] if group and len(copies) == 1 else copies


def _change_bodies(original, replica, link, request):
    actions = [
        structs.replace(each, body=bytes(each.body).replace(b"xxx", b"xyx"))
        for each in request.actions
    ]
    original(replica, link, structs.replace(request, actions=actions))


def _waive_at_once(original, cluster_client, request, *given, **named):
    cluster_client.waived_reads += 1
    if group := cluster_client._groups.get(request.group):
        group.position = 0
    return original(cluster_client, request, *given, **named)


def _plan_later(original, jobs, table, at_us, advanced):
    return original(jobs, table, at_us + 4_500_000, advanced)


async def _acknowledge(*_, **__):
    return True


def _play_one_backup(run, only):
    run._events = [Backup(run)]
    Preset.play(run)


_ONE_BACKUP = (
    (MixedRun, "play", _play_one_backup),
    (MixedRun, "_draw_regions", MixedRun._draw_cluster),
)
_EXPIRED_UNASKED = Harm("expired-unasked", aim=CALM_FEEDS)
BUGS = {
    "a backup takes a later moment": Bug(
        "mixed",
        Harm("backup-too-new", only="Backup", aim=_ONE_BACKUP),
        _wrapped(BackupJobs, "_plan", _plan_later),
    ),
    "a put drops an attribute": Bug(
        "clusters", Harm("not-as-written", aim=CALM_FEEDS), _put_without("pad")
    ),
    "expiry goes by a clock that is ahead": Bug(
        "clusters", _EXPIRED_UNASKED, _wrapped(Expirer, "__init__", _run_ahead)
    ),
    "partitions expire items unasked": Bug(
        "clusters", _EXPIRED_UNASKED, _rules_with(expiry_attribute="e")
    ),
    "partitions are not told of time to live": Bug(
        "strong", Harm("reads: have expired"), _rules_with(expiry_attribute=None)
    ),
    "partitions are not told of a stream": Bug(
        "clusters", Harm("not-in-stream", aim=CALM_FEEDS), _rules_with(stream=None)
    ),
    "an index has more than was asked for": Bug(
        "clusters",
        Harm("not-as-asked: the index", aim=CALM_FEEDS),
        _wrapped(GlobalIndex, "projected", _project_all),
    ),
    "a router waives its session at once": Bug(
        "clusters", Harm("session"), _wrapped(client.ClusterClient, "call", _waive_at_once)
    ),
    "a put drops its time to live": Bug("strong", Harm("not-as-written"), _put_without("e")),
    "a put drops its vector": Bug("vectors", Harm("not-as-written"), _put_without("v")),
    "an update meets another item": Bug(
        "triggers",
        Harm("not-as-written"),
        _wrapped(update_item, "normalise_item", _add_to_one_item),
    ),
    "a leader stores another body": Bug(
        "groups", Harm("lost", plot="era"), _wrapped(Replica, "on_write", _change_bodies)
    ),
    "a recovery overlooks the last copy": Bug(
        "recoveries", Harm("lost", aim=ONE_SURVIVOR), _wrapped(Survey, "copies", _overlook_tables)
    ),
    "a rotation is only acknowledged": Bug(
        "encryption",
        Harm("not-converged: master key was not replaced"),
        [(Rotation, "begin", _acknowledge)],
    ),
}
