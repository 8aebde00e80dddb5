"""Verifies backups and archives: does all that a restore on an empty cluster would do, but makes no table.

It drafts the restore's plan with the restore's own code (`drafting.py`), and then reads every item. Both see only
the store and the keys that such a cluster would have (`empty_cluster.py`).

The outcome for this cluster's own backups is kept in the catalog, where status, console and metrics find it.
The audit trail gets a record for each backup (`evidence.py`).
"""

import logging
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Container,
    Iterator,
    Sequence,
)
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final, TypeAlias

from admin.control.backups.cuts import Lost, told
from admin.control.cluster_backups import choice, stored
from admin.control.cluster_backups.access_copy import read_access_copy
from admin.control.cluster_backups.choice import Archived, Holdings, Source
from admin.control.cluster_backups.context import BackupContext, Malformed, NotFound, Refused
from admin.control.cluster_backups.drafting import Drafter
from admin.control.cluster_backups.empty_cluster import EmptyCluster
from admin.control.cluster_backups.evidence import Evidence, judge
from admin.control.cluster_backups.holdings import holdings_for, is_listed, parts_of_copy
from admin.control.cluster_backups.kms_keys import read_key_copies, read_restorable_copy
from admin.control.cluster_backups.listings import shown_omissions
from admin.control.cluster_backups.subjects import Subject, subject_key, subjects, title_of
from admin.control.cluster_backups.targets import Origin, Remarks
from catalog.backups.rows import ArchiveRow, BackupRow, Moment, row_name
from catalog.backups.verifications import VerificationRow
from catalog.cluster_backups.omissions import kept
from catalog.cluster_backups.rows import UNREADABLE, ClusterBackupRow
from catalog.json_rows import table_of_text
from catalog.tables.encryption import BUILT_IN, MANAGED_ALIAS
from catalog.tables.table_descriptions import TableDescription
from datamodel.wording import some
from proto import admin_pb2
from runtime.access.secret_cipher import SecretCipher, own_keys
from runtime.archive.formats import Damaged, ListedArchive, listed_key, store_prefix_in
from runtime.archive.reading import Throttle
from runtime.cluster.catalog import CatalogUnavailable, WriteConflict, WritePlan, insert, update
from runtime.encryption.objects import KeyMissing
from runtime.objects.store import ObjectStore

log = logging.getLogger(__name__)

PROBLEMS_KEPT: Final = 3
"""Maximum number of problems kept in a row of the catalog. The command prints more."""
WRITE_ATTEMPTS: Final = 5
VERIFIED_ELSEWHERE: Final = (
    "It is a strong table. The stretch cluster's admins verify the time since it became so."
)

Reading: TypeAlias = tuple[Subject | None, AsyncIterator[admin_pb2.Verified]]
"""A backup, and the results of a reading that has not begun. There is no subject if there is nothing to read."""


class Verifier:
    """Answers `VerifyBackup` in the admin that is asked, whether it acts or not."""

    def __init__(
        self,
        context: BackupContext,
        secret_cipher: SecretCipher,
        empty_cluster: Callable[[], EmptyCluster],
        evidence: Evidence,
    ) -> None:
        self._context = context
        self._secret_cipher = secret_cipher
        self._empty_cluster = empty_cluster
        self._evidence = evidence

    async def verify(
        self, request: admin_pb2.VerifyBackupRequest
    ) -> AsyncGenerator[admin_pb2.Verified, None]:
        """Yield what is found, table by table. Raises `Refused`, `StoreError` or `CatalogUnavailable`.

        What expires or is deleted meanwhile is not damaged. It is left out, or `NotFound` if the request names it.
        """
        holdings = await holdings_for(self._context, request.cluster, request.target)
        offered = subjects(self._context.catalog.view) if holdings.is_own else {}
        is_named = bool(request.target or request.at_ms or request.is_latest)
        readings = [self._named(holdings, request)] if is_named else list(self._all(holdings))
        shared = None  # the problems that every restore would meet
        for subject, reading in readings or [(None, _each())]:
            record = self._evidence.begin(holdings.store_prefix, subject)
            try:
                with self._evidence.kept(record):
                    if request.with_records:
                        yield admin_pb2.Verified(verification=record)
                    if shared is None:
                        shared = await self._shared_problems(holdings, request, is_named=is_named)
                        for found in shared:
                            yield found
                    results, is_gone = list(shared), False
                    async for found in reading:
                        is_whole = not (found.problems or found.omissions)
                        if is_whole or not await self._is_deleted(subject, holdings, offered):
                            results.append(found)
                            yield found
                        else:
                            is_gone = True
                            break
                    if subject is not None and is_gone:
                        reason = f"{title_of(subject)} was deleted while it was being read"
                        if is_named:
                            raise NotFound(reason)
                        record.problems.append(reason)
                    else:
                        judge(record, results)
            except Exception:
                if request.with_records:
                    yield admin_pb2.Verified(verification=record)
                raise
            if request.with_records:
                yield admin_pb2.Verified(verification=record)

    async def _shared_problems(
        self, holdings: Holdings, request: admin_pb2.VerifyBackupRequest, *, is_named: bool
    ) -> list[admin_pb2.Verified]:
        found, prefix = [], holdings.store_prefix
        # What cannot be read may be the latest backup.
        if holdings.problems and (request.is_latest or not is_named):
            found.append(admin_pb2.Verified(backup_name=prefix, problems=holdings.problems))
        if problems := await self._problems_of_copies(prefix, with_keys=not is_named):
            found.append(admin_pb2.Verified(problems=problems))
        return found

    async def _problems_of_copies(self, prefix: str, *, with_keys: bool) -> list[str]:
        """Read the copy of identities and policies, as every restore does, and those of KMS keys."""
        store, remarks = self._empty_cluster().context.store, Remarks(accepts_loss=True)
        try:
            await read_access_copy(store, prefix)
            if with_keys:
                await read_key_copies(store, prefix, remarks)
        except (Damaged, KeyMissing) as error:
            return [_problem(error)]
        return [each.text for each in remarks.omissions]

    async def _is_deleted(
        self, subject: Subject | None, holdings: Holdings, offered: Container[str]
    ) -> bool:
        """Whether a subject is gone: from the store if it is another cluster's, else from those once `offered`."""
        assert subject is not None, "only a subject has results"
        if not holdings.is_own:
            return not await is_listed(self._context, holdings.store_prefix, subject)
        catalog, key = self._context.catalog, subject_key(subject)
        if key not in offered:
            return False
        with suppress(CatalogUnavailable):
            await catalog.catch_up()
        return key not in subjects(catalog.view)

    def _named(self, holdings: Holdings, request: admin_pb2.VerifyBackupRequest) -> Reading:
        if request.is_latest:
            if request.target or request.at_ms:
                raise Malformed("--latest goes with neither a name nor --time")
            latest = max(holdings.cluster_backups, key=lambda row: row.at_us, default=None)
            return latest, _each() if latest is None else self._read_whole(holdings, latest)
        target = request.target
        whole = holdings.cluster_backup(target)
        archived = [each for each in holdings.archives if each.table.name == target]
        ids = [row.backup_id for row in holdings.backups if row.name == target]
        if archived and (whole or ids) and not request.at_ms:
            named = whole.backup_id if whole else some(ids)
            raise Refused(
                f"a table and a backup are named {target}: give the backup's id ({named}), or --time for the table"
            )
        if request.at_ms and not archived:
            raise Malformed(f"--time needs a table with recovery on, which {target} is not")
        if archived:
            newest = max(archived, key=lambda each: each.row.table_id)
            source = choice.newest_archived(holdings, newest, request.at_ms * 1000)
            if source is None or request.at_ms * 1000 not in (0, source.at_us):
                raise Refused(
                    f"the store has no state of {target} at that time; `quorate backups` shows the times"
                )
            if request.at_ms:
                return newest.row, _each(partial(self._read_table, holdings, source))
            return newest.row, _each(partial(self._read_and_keep_archive, holdings, newest))
        if whole is not None:
            return whole, self._read_whole(holdings, whole)
        source = _backup(holdings, target)
        return source.backup, _each(partial(self._read_backup, holdings, source))

    async def read(self, subject: Subject, throttle: Throttle) -> admin_pb2.Verified:
        """Read one subject of this cluster, a cluster backup without its tables' items. Raises as `verify`."""
        holdings = Holdings(self._context.store_prefix, is_own=True)
        if isinstance(subject, ClusterBackupRow):
            found, _ = await self._try_cluster(subject, self._empty_cluster())
            return admin_pb2.Verified(problems=_problems_of_whole(subject, found))
        if isinstance(subject, BackupRow):
            return await self._read_table(holdings, choice.of_backup(holdings, subject), throttle)
        table = self._context.catalog.view.tables_by_id.get(subject.table_id)
        if table is None:
            return admin_pb2.Verified(table_name=subject.table_name)
        return await self._read_archive(holdings, Archived(subject, table), throttle)

    async def record(self, subject: Subject, problems: Sequence[str]) -> None:
        """Keep an outcome in the catalog. Raises `CatalogUnavailable` or `WriteConflict`."""
        catalog, key = self._context.catalog, subject_key(subject)
        row = VerificationRow(key, self._context.now_ms(), tuple(problems[:PROBLEMS_KEPT]))
        if problems:
            extra = {"backup": title_of(subject), "reason": problems[0]}
            log.warning("a backup cannot be restored", extra=extra)

        async def plan() -> WritePlan[None]:
            old = await catalog.fetch(VerificationRow, key)
            return [update(replace(row, version=old.version + 1)) if old else insert(row)], None

        await catalog.change(plan, WRITE_ATTEMPTS)

    async def _kept(
        self, holdings: Holdings, subject: Subject | None, found: admin_pb2.Verified
    ) -> admin_pb2.Verified:
        if holdings.is_own and subject is not None:
            # The answer matters most when the cluster is unhealthy.
            with suppress(CatalogUnavailable, WriteConflict):
                await self.record(subject, found.problems)
        return found

    def _all(self, holdings: Holdings) -> Iterator[Reading]:
        for archived in sorted(holdings.archives, key=lambda each: each.table.name):
            yield archived.row, _each(partial(self._read_and_keep_archive, holdings, archived))
        wholes = {row.backup_id for row in holdings.cluster_backups}
        for row in holdings.backups:
            if row.cluster_backup not in wholes:
                read = partial(self._read_backup, holdings, choice.of_backup(holdings, row))
                yield row, _with_name(row.name, _each(read))
        for whole in holdings.cluster_backups:
            yield whole, _with_name(whole.name, self._read_whole(holdings, whole))

    async def _read_and_keep_archive(
        self, holdings: Holdings, archived: Archived
    ) -> admin_pb2.Verified:
        found = await self._read_archive(holdings, archived)
        return await self._kept(holdings, archived.row if found.at_ms else None, found)

    async def _read_whole(
        self, holdings: Holdings, row: ClusterBackupRow
    ) -> AsyncIterator[admin_pb2.Verified]:
        empty = self._empty_cluster()
        results, sources = await self._try_cluster(row, empty)
        await self._kept(
            holdings, row, admin_pb2.Verified(problems=_problems_of_whole(row, results))
        )
        for found in results:
            yield found
        for source in sources:
            found = await self._read_items(source, empty)
            yield await self._kept(holdings, source.backup, await self._with_keys(found, empty))

    async def _try_cluster(
        self, row: ClusterBackupRow, empty: EmptyCluster
    ) -> tuple[list[admin_pb2.Verified], list[Source]]:
        """Draft the restore of a cluster backup, and return what was found and the tables that can be read.

        The empty cluster then has the backup's KMS keys.
        """
        context, found, remarks = empty.context, admin_pb2.Verified(), Remarks()
        try:
            copy = await read_restorable_copy(context.store, row)
            sources, lost = await parts_of_copy(context, row.home, copy)
        except (Damaged, KeyMissing) as error:
            return [admin_pb2.Verified(problems=[_problem(error)])], []
        origin = Origin(Holdings(row.home, is_own=False), row, copy)
        target = empty.target(origin.region, copy.account_id)
        try:
            drafter = Drafter(context, self._secret_cipher, target, origin, remarks)
            replicas = (choice.of_replica(table_of_text(each.table)) for each in copy.replicas)
            await drafter.cluster([*sources, *replicas], admin_pb2.RestoreClusterRequest())
        except (Refused, Damaged, KeyMissing) as error:
            found.problems.append(_problem(error))
        found.omissions.extend(shown_omissions(kept([*row.left_out, *remarks.omissions])))
        empty.add_keys(copy)
        unread = [
            admin_pb2.Verified(table_name=name, problems=[f"all items: {reason}"])
            for name, reason in lost.items()
        ]
        return [await self._with_keys(found, empty), *unread], sources

    async def _read_backup(self, holdings: Holdings, source: Source) -> admin_pb2.Verified:
        return await self._kept(holdings, source.backup, await self._read_table(holdings, source))

    async def _read_archive(
        self, holdings: Holdings, archived: Archived, throttle: Throttle | None = None
    ) -> admin_pb2.Verified:
        """Read a table's latest time, and look for the objects of the earlier times."""
        row, source = archived.row, choice.newest_archived(holdings, archived)
        if archived.table.is_remote:
            row = replace(row, trouble="")  # its window has ended with its conversion
            if source is None:
                return admin_pb2.Verified(table_name=row.table_name, notes=[VERIFIED_ELSEWHERE])
        if source is None:
            trouble = row.trouble or "its first copy is not in the store yet"
            return admin_pb2.Verified(table_name=row.table_name, trouble=trouble)
        found = await self._read_table(holdings, source, throttle)
        if archived.table.is_remote:
            found.notes.append(VERIFIED_ELSEWHERE)
        if holdings.is_own:
            found.trouble = row.trouble
            if not found.problems:
                found.problems.extend(await self._lost_before(source.moment))
        return found

    async def _lost_before(self, moment: Moment) -> list[str]:
        """Say which objects of a window's earlier times are missing, as after a lifecycle rule has expired them."""

        async def earliest_us() -> int:
            row = await self._context.catalog.fetch(ArchiveRow, row_name(moment.table_id))
            window = None if row is None else row.window(moment.folder)
            return 0 if window is None else window.earliest_us

        from_us = await earliest_us()
        if not 0 < from_us <= moment.at_us:
            return []
        try:
            losses = (await self._empty_cluster().cuts.plan(moment, from_us)).losses
        except Lost as error:
            losses = [str(error)]
        # The sweeper moves the earliest time on before it deletes.
        if losses and from_us == await earliest_us():
            return [f"earlier times lack {loss}" for loss in told(losses)]
        return []

    async def _read_table(
        self, holdings: Holdings, source: Source, throttle: Throttle | None = None
    ) -> admin_pb2.Verified:
        """Do what the restore of one table would do."""
        empty, remarks, table = self._empty_cluster(), Remarks(), source.table
        found = await self._read_items(source, empty, throttle)
        # In a copy of a cluster, a backup can lie under the original's store prefix.
        prefix = store_prefix_in(source.moment.backup or source.moment.folder)
        origin = Origin(Holdings(prefix, is_own=False))
        target = empty.target(origin.region, self._context.account_id)
        try:
            if source.backup is None and holdings.is_own:
                await _find_archive(empty.context.store, prefix, table)
            if not found.problems:
                drafter = Drafter(empty.context, self._secret_cipher, target, origin, remarks)
                # The items were read with the store's copy of a built-in key, and any key can take its place.
                is_built_in = table.kms_key is not None and table.kms_key.service == BUILT_IN
                request = admin_pb2.RestoreTableRequest(kms_key=MANAGED_ALIAS * is_built_in)
                await drafter.table(source, table.name, request)
        except (Refused, Damaged, KeyMissing) as error:
            found.problems.append(_problem(error))
        return await self._with_keys(found, empty)

    async def _read_items(
        self, source: Source, empty: EmptyCluster, throttle: Throttle | None = None
    ) -> admin_pb2.Verified:
        found = admin_pb2.Verified(table_name=source.table.name, at_ms=source.at_us // 1000)
        losses: list[str] = []
        moment = replace(source.moment, accepts_loss=True)
        try:
            erased = await empty.cuts.erased(moment, source.table)
            async for items in empty.cuts.items(
                moment, erased, on_loss=losses.append, throttle=throttle
            ):
                found.item_count += len(items)
                found.size_bytes += sum(item.size for item in items)
        except Lost as error:
            losses.append(str(error))
        except KeyMissing as error:
            losses.insert(0, _problem(error))
        found.problems.extend(told(losses))
        return found

    async def _with_keys(
        self, found: admin_pb2.Verified, empty: EmptyCluster
    ) -> admin_pb2.Verified:
        """Add the master keys that were used for a result, and a note on each older one."""
        with suppress(Damaged, KeyMissing):  # the reading has met the same, and reported it
            used, keyring = await empty.used_master_keys(), self._secret_cipher.keyring
            given = [each.key_id for each in own_keys(self._secret_cipher.master_keys())]
            present = given[-1:] if keyring is None else [keyring.master_key_id]
            found.master_key_ids.extend(used)
            found.notes.extend(
                f"The older master key {key_id} is needed for {what}."
                for key_id, what in used.items()
                if key_id not in present
            )
        return found


async def _each(
    *reads: Callable[[], Awaitable[admin_pb2.Verified]],
) -> AsyncIterator[admin_pb2.Verified]:
    for read in reads:
        yield await read()


async def _with_name(
    name: str, results: AsyncIterator[admin_pb2.Verified]
) -> AsyncIterator[admin_pb2.Verified]:
    async for found in results:
        found.backup_name = name
        yield found


async def _find_archive(store: ObjectStore, prefix: str, table: TableDescription) -> None:
    """Read the object by which a cluster without this catalog finds a table's archive. Raises `Damaged`."""
    await stored.read(store, listed_key(prefix, table.name, table.uuid), ListedArchive)


def _problem(error: Exception) -> str:
    return f"{UNREADABLE}: {error}" if isinstance(error, KeyMissing) else str(error)


def _problems_of_whole(row: ClusterBackupRow, results: Sequence[admin_pb2.Verified]) -> list[str]:
    """Return what keeps a cluster backup's content from being restored. What it never had is in its own row."""
    known = {(each.kind, each.name) for each in row.left_out}
    return [problem for each in results for problem in each.problems] + [
        f"{omission.kind} {omission.name}: {omission.reason}"
        for each in results
        for omission in each.omissions
        if not omission.is_accepted and (omission.kind, omission.name) not in known
    ]


def _backup(holdings: Holdings, target: str) -> Source:
    try:
        return choice.named_backup(holdings, target)
    except NotFound as error:
        raise NotFound(f"{error}, nor a table of that name with recovery on") from None
