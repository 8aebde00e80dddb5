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
from tests.simulation.operator.play import Run
from tests.simulation.operator.strong.play import StrongRun
from tests.simulation.patching import no, nothing, rewritten
from tests.simulation.planted import Harm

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


def _after(*step_names, preset=Run):
    """Return the options of a run with these steps. Random steps seldom meet a bug, and take longer."""
    return {"preset": preset, "step_names": step_names}


HARMS = {
    "an empty mount point is taken for the store": Harm(
        "written-to-mount-point",
        **_after("back_up_table", "verify", "rotate_beside_an_empty_store"),
    ),
    "a master key is released while secrets in a cluster backup need it": Harm(
        "not-restorable: sealed under the master key",
        **_after("back_up_cluster", "rotate_master_key"),
    ),
    "a restore asks for a table's retired key": Harm(
        "not-restorable",
        **_after("give_all_tables_new_keys", "back_up_cluster", "give_all_tables_new_keys"),
    ),
    "a recovery writes items in plain text": Harm("plain-text", **_after("lose_two_disks")),
    "the last backup of a locked table lacks writes": Harm(
        "not-whole", **_after("delete_a_locked_table", "verify")
    ),
    "a table that a backup has left out is taken for deleted": Harm(
        "table-left-out", **_after("leave_a_locked_table_out")
    ),
    "a trigger delivers from a locked table once it is deleted": Harm(
        "delivered-while-locked", **_after("delete_a_locked_table_at_once")
    ),
    "a bulk put is accepted for a locked table": Harm(
        "written-while-locked", **_after("bulk_put_into_a_locked_table")
    ),
    "a cluster backup drops functions, triggers and DAX clusters": Harm(
        "not-brought-back", **_after("back_up_cluster", "rotate_master_key")
    ),
    "a trigger says nothing when its stream has ended": Harm(
        "trigger-is-silent: has ended", **_after("switch_a_watched_stream")
    ),
    "a region that has gone back serves its old items": Harm(
        "old-read", **_after("recover_region_without_quarantine", preset=StrongRun)
    ),
    "a stretch cluster that has gone back keeps its old table": Harm(
        "not-regional", **_after("recover_stretch_cluster_behind_conversion", preset=StrongRun)
    ),
}
