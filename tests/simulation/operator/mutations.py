"""Faults between features, most of which release 0.8.0 had. The simulation of the operator must find each."""

from admin.control.backups.backup_jobs import BackupJobs
from admin.control.cluster_backups import choice, copying
from admin.control.cluster_backups.table_keys import KeyChooser
from admin.control.encryption.account import survey
from admin.control.recovery import strong_tables
from admin.triggers.delivery.delivery import Delivery
from admin.triggers.delivery.feeds import Feeds
from router.operations.backups.bulk_puts import start_bulk_put_items
from router.routing import locations
from runtime.encryption import needs
from runtime.objects.markers import Sightings
from storagenode.encryption.cipher import DiskCipher
from tests.simulation.patching import no, nothing, rewritten

_END_WITH_WHAT_THE_STORE_HAS = """
    if row.backup_type == "SYSTEM" and table.key_refusal:
        window = self._catalog.view.rows(ArchiveRow)[row_name(row.table_id)].windows[-1]
        if window.latest_us:
            plan = await self._cuts.plan(Moment(row.table_id, window.latest_us, window.folder))
            return await self._finish(job, replace(row, at_us=plan.at_us), plan)
    if self._is_hopeless(row):"""


def _none(*_):
    return ()


async def _always(*_, **__):
    return True


async def _key_in_the_description(_chooser, source):
    return source.table.kms_key


MUTATIONS = {
    "an empty mount point is taken for the store": (Sightings, "shows", _always),
    "a master key is released while secrets in a cluster backup need it": [
        (needs, "sealed_under", _none),
        (survey, "sealed_under", _none),
    ],
    "a restore asks for a table's retired key": (KeyChooser, "inherited", _key_in_the_description),
    "a recovery writes items in plain text": rewritten(
        DiskCipher, "encrypt_all", ", ENCRYPTED_KINDS", ', b"df"'
    ),
    "the last backup of a locked table lacks writes": rewritten(
        BackupJobs, "create", "\n    if self._is_hopeless(row):", _END_WITH_WHAT_THE_STORE_HAS
    ),
    "a table that a backup has left out is taken for deleted": (choice, "_may_be", no),
    "a trigger delivers from a locked table once it is deleted": rewritten(
        Feeds,
        "check_key",
        "view = self._view",
        "view = self._view\n    if self._table_id not in view.tables_by_id:\n        return",
    ),
    "a bulk put is accepted for a locked table": (
        start_bulk_put_items,
        "check_is_accessible",
        nothing,
    ),
    "a cluster backup drops functions, triggers and DAX clusters": (copying, "saved_rows", _none),
    "a trigger says nothing when its stream has ended": (Delivery, "_has_stream_ended", no),
    "a region that has gone back serves its old items": (locations, "has_region_gone_back", no),
    "a stretch cluster that has gone back keeps its old table": (
        strong_tables,
        "has_stretch_gone_back",
        no,
    ),
}
