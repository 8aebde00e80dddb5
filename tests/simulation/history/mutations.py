"""Bugs with which the product agrees with itself, so that only the clients' history shows them."""

from collections.abc import Mapping
from types import MappingProxyType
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
from tests.simulation.patching import Patch


class Bug(NamedTuple):
    """A planted bug.

    Attributes:
        violation: A part of the text with which the simulator must report it.
        options: Further arguments of the simulator.
        seeds: Those that are searched if the recorded one is stale.
    """

    simulator: str
    violation: str
    patches: list[Patch]
    options: Mapping[str, str] = MappingProxyType({})
    seeds: range = range(30)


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


BUGS = {
    "a backup takes a later moment": Bug(
        "mixed",
        "backup-too-new",
        _wrapped(BackupJobs, "_plan", _plan_later),
        {"only": "Backup"},
        range(150),
    ),
    "a put drops an attribute": Bug("clusters", "not-as-written", _put_without("pad")),
    "expiry goes by a clock that is ahead": Bug(
        "clusters", "expired-unasked", _wrapped(Expirer, "__init__", _run_ahead)
    ),
    "partitions expire items unasked": Bug(
        "clusters", "expired-unasked", _rules_with(expiry_attribute="e")
    ),
    "partitions are not told of time to live": Bug(
        "strong", "have expired", _rules_with(expiry_attribute=None)
    ),
    "partitions are not told of a stream": Bug(
        "clusters", "not-in-stream", _rules_with(stream=None)
    ),
    "an index has more than was asked for": Bug(
        "clusters", "the index", _wrapped(GlobalIndex, "projected", _project_all)
    ),
    "a router waives its session at once": Bug(
        "clusters", "session", _wrapped(client.ClusterClient, "call", _waive_at_once)
    ),
    "a put drops its time to live": Bug("strong", "not-as-written", _put_without("e")),
    "a put drops its vector": Bug("vectors", "not-as-written", _put_without("v")),
    "an update meets another item": Bug(
        "triggers", "not-as-written", _wrapped(update_item, "normalise_item", _add_to_one_item)
    ),
    "a leader stores another body": Bug(
        "groups", "lost", _wrapped(Replica, "on_write", _change_bodies)
    ),
    "a recovery overlooks the last copy": Bug(
        "recoveries", "lost", _wrapped(Survey, "copies", _overlook_tables)
    ),
    "a rotation is only acknowledged": Bug(
        "encryption", "master key was not replaced", [(Rotation, "begin", _acknowledge)]
    ),
}
