"""Keeps a restore from giving more access than its source gave, or than this cluster gives now."""

from contextlib import suppress

from admin.control.cluster_backups.context import BackupContext, Refused
from admin.control.cluster_backups.drafting import Request
from admin.control.cluster_backups.stored import RestorePlan
from admin.control.cluster_backups.targets import Origin, Target
from catalog.access_rows import AuthMode
from catalog.cluster_backups.identities import saved_identities
from catalog.cluster_backups.rows import ClusterBackupRow, RestoreOrderRow
from catalog.json_rows import table_of_text
from catalog.tables.system_tables import users_tables
from runtime.archive.formats import listed_key
from runtime.encryption.objects import PLAIN, EncryptedStore
from runtime.encryption.store_keys import is_encrypting
from runtime.objects.store import NoSuchObject


def is_in_use(target: Target, origin: Origin) -> bool:
    """Whether a cluster is other than empty, so that it may have deleted on purpose what it lacks of a backup."""
    view = target.view
    # A copy of a cluster has that one's rows, and a region gets the rows of strong tables by itself.
    return (
        origin.holdings.is_own
        or any(
            row.home == origin.holdings.store_prefix for row in view.rows(ClusterBackupRow).values()
        )
        or bool(view.rows(RestoreOrderRow) or saved_identities(target.directory, None).rows())
        or not all(table.is_remote for table in users_tables(view.tables.values()))
    )


async def check_protection(
    context: BackupContext, target: Target, origin: Origin, plan: RestorePlan, request: Request
) -> None:
    """Raise `Refused` if another cluster has protected what is restored, and this one would not."""
    if origin.holdings.is_own:
        return
    copies = [each for each in (origin.copy, origin.access) if each is not None]
    if not (request.allows_plain or is_encrypting(target.view)) and (
        any(each.is_encrypted for each in copies) or await _is_encrypted(context, origin, plan)
    ):
        if not target.view.nodes:  # in a new cluster, only their rows say that it encrypts
            raise Refused(
                "no storage node has joined this cluster yet. Run `quorate wait`, and restore again"
            )
        raise Refused(
            "the old cluster encrypted all that it stored, and this one would store it plain. Run `quorate "
            "encryption on`, or give --allow-plain"
        )
    was_enforced = any(each.auth_mode == AuthMode.ENFORCE for each in copies)
    if was_enforced and target.auth_mode != AuthMode.ENFORCE and not request.allows_open:
        raise Refused(
            f"the old cluster enforced its policies. This one is in the mode {target.auth_mode}, so anybody who "
            "reaches it could read the tables. Start it with --auth enforce, or give --allow-open"
        )


async def _is_encrypted(context: BackupContext, origin: Origin, plan: RestorePlan) -> bool:
    """Whether the objects themselves say so. The store may have no copy of the catalog."""
    store = context.store
    assert isinstance(store, EncryptedStore), "admins reach the store through their keys"
    for planned in (each for each in plan.tables if not each.is_replica):
        table = table_of_text(planned.source)
        key = planned.moment.backup or listed_key(
            origin.holdings.store_prefix, table.name, table.uuid
        )
        with suppress(NoSuchObject):
            return bool(await store.needed_keys(key) - {PLAIN})
    return False
