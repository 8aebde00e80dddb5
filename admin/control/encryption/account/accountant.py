"""Gathers the evidence for one account of keys, from every disk, every other region and the backup store.

Any admin can do that. The disks are asked before the store is read: a node that has said that it uses the newest
keys adds no object under an older one behind the pass.
"""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any, Final, TypeAlias

import grpc
import msgspec

from admin.control.encryption.account.deciding import (
    key_accounts,
    refuted_claims,
    store_troubles,
)
from admin.control.encryption.account.evidence import Evidence, StoreContents
from admin.control.encryption.account.survey import StoreSurvey
from admin.control.encryption.landmarks import landmarks
from admin.control.encryption.states import encryption_row
from admin.control.features import AdminContext
from admin.control.nodes import NodeRefused, NodeUnreachable
from admin.control.placing.drains import disks_of
from catalog.access_rows import CLUSTER, KeyringRow
from catalog.rows import CATALOG_GROUP, REGIONS, NodeRow
from proto import replication_pb2, replication_pb2_grpc
from proto.admin_pb2 import KeyAccount
from proto.wire.key_messages import KeyReport
from runtime.access.secret_cipher import SecretCipher
from runtime.archive.formats import store_prefix_of
from runtime.cluster.catalog import CatalogUnavailable, WriteConflict, update
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.needs import (
    Kind,
    Need,
    is_changing_master_key,
    key_history,
    tables_changing_keys,
)
from runtime.encryption.objects import EncryptedStore
from runtime.objects.store import StoreError

WAIT_S: Final = 20.0
"""How long the store is read if the request names no time. It is less than a command's usual timeout."""
REGION_TIMEOUT_S: Final = 5.0
"""How long another region may take to answer. With `WAIT_S` it stays below a command's usual timeout."""
CATCH_UP_PAUSES_S: Final = (0.0, 0.05, 0.2, 0.5, 1.0)
"""The pauses before each look at a replica of the catalog. A follower learns of a commit a heartbeat late."""

_Finding: TypeAlias = Need | str
"""Something that needs a key, or a message that says what could not be found out."""


class Accountant:
    """Makes the accounts of keys for one admin."""

    def __init__(
        self,
        context: AdminContext,
        secret_cipher: SecretCipher,
        store: EncryptedStore | None,
        trusted_prefixes: str,
    ) -> None:
        self._context, self._secret_cipher, self._trusted_prefixes = (
            context,
            secret_cipher,
            trusted_prefixes,
        )
        self._catalog, self._view = context.catalog, context.catalog.view
        self._survey = None if store is None else StoreSurvey(store, lambda: landmarks(self._view))

    async def account(self, wait_s: float) -> tuple[list[KeyAccount], list[str]]:
        """Return the account of every key, and messages about what else is wrong with the store.

        Whatever fails, or takes longer than `wait_s`, becomes a reason to keep the keys.
        """
        context = self._context
        findings = await self._catch_up()
        before = self._view.copy()
        for answers in await asyncio.gather(
            self._ask_disks(), *map(self._ask_region, self._regions())
        ):
            findings += answers
        store = await self._read_store(wait_s or WAIT_S, findings)
        findings += await self._catch_up()
        if _members(before) != _members(self._view):
            findings.append("the cluster's disks or keys have changed while the account was made")
        evidence = Evidence(
            context.region,
            context.account_id,
            store_prefix_of(context.region, context.client.cluster_id),
            [each.key_id for each in self._secret_cipher.master_keys()],
            [each for each in findings if isinstance(each, Need)],
            list(dict.fromkeys(each for each in findings if isinstance(each, str))),
            store,
            self._trusted_prefixes,
        )
        accounts = key_accounts(self._view, evidence)
        await self._withdraw_claims(before, evidence)
        return accounts, list(store_troubles(before, evidence))

    async def use_by_others(self, key_id: str) -> str:
        """Return why a master key may be that of another cluster in the store; empty if it is not.

        The cluster's other regions do not count, since they share a file of keys.
        """
        if self._survey is None:
            return ""
        own = store_prefix_of(self._context.region, self._context.client.cluster_id)
        of_regions = tuple(store_prefix_of(name, "") for name, _ in self._regions())

        def others(prefixes: Iterable[str]) -> list[str]:
            return [each for each in prefixes if each != own and not each.startswith(of_regions)]

        try:
            async with asyncio.timeout(WAIT_S):
                for prefix in others(await self._survey.store_prefixes()):
                    if key_id in await self._survey.master_keys_of(prefix):
                        return f"is used by another cluster, whose backups are in {prefix}"
        except (StoreError, TimeoutError):
            if others(key_history(self._view).homes):
                return "may be used by another cluster, whose backups cannot be read now"
        return ""

    async def _catch_up(self) -> list[_Finding]:
        try:
            await self._catalog.fetch(KeyringRow, CLUSTER)
            await self._catalog.catch_up()
        except CatalogUnavailable:
            return ["the catalog does not answer"]
        return []

    async def _withdraw_claims(self, before: CatalogView, evidence: Evidence) -> None:
        """Mark as unfinished each conversion that the store has refuted, so that the store is swept again."""
        keyring = before.rows(KeyringRow).get(CLUSTER)
        master_key_id = "" if keyring is None else keyring.master_key_id
        for row in refuted_claims(before, evidence, master_key_id):
            with suppress(CatalogUnavailable, WriteConflict):  # the next account finds it again
                await self._catalog.write([update(row)])

    # --- disks ---

    async def _ask_disks(self) -> list[_Finding]:
        disks = disks_of(self._view)
        positions = await asyncio.gather(*map(self._catalog_position, disks))
        committed = max((each[0] for each in positions if each is not None), default=0)
        answers = await asyncio.gather(
            *(
                self._ask_disk(node, committed, is_silent=position is None)
                for node, position in zip(disks, positions, strict=True)
            )
        )
        return [finding for each in answers for finding in each]

    async def _catalog_position(self, node: NodeRow) -> tuple[int, int | None] | None:
        """Return how far a node has committed and applied the catalog (None: no replica); None if it is silent."""
        try:
            status = await self._context.nodes.status(node, [CATALOG_GROUP])
        except (NodeUnreachable, NodeRefused):
            return None
        return next(
            ((each.commit_index, each.applied_index) for each in status.replicas), (0, None)
        )

    async def _ask_disk(self, node: NodeRow, committed: int, *, is_silent: bool) -> list[_Finding]:
        """Return one disk's needs and what is unknown about it. `committed` is the catalog's commit index."""
        report = None if is_silent else await self._report(node)
        if report is None:
            last = encryption_row(self._view).disks.get(node.node_id)
            known = (
                [Need(last.master_key_id, Kind.DISK, node.name)]
                if last and last.master_key_id
                else []
            )
            return [*known, f"the storage node {node.name} does not answer"]
        # A disk has keys of tables that the catalog lacks after `quorate recover` has set that back.
        keys = [key.kms_key.arn for keys in report.unknown_keys.values() for key in keys]
        keys.append(report.disk.master_key_id)
        findings: list[_Finding] = [Need(key, Kind.DISK, node.name) for key in keys if key]
        if report.has_old_uploads:
            findings.append(f"the storage node {node.name} still archives under an older key")
        if not await self._has_applied(node, committed):
            # `quorate recover` could go on from that copy, with the keyring and the keys of tables of its time.
            findings.append(f"the storage node {node.name} has an older state of the catalog")
        return findings

    async def _report(self, node: NodeRow) -> KeyReport | None:
        try:
            # Without an order, the node only reports.
            answer = await self._context.nodes.set_keys(node, b"", b"")
        except (NodeUnreachable, NodeRefused):
            return None
        is_the_disk = answer.node_id == node.node_id
        return msgspec.msgpack.decode(answer.report, type=KeyReport) if is_the_disk else None

    async def _has_applied(self, node: NodeRow, committed: int) -> bool:
        for pause_s in CATCH_UP_PAUSES_S:
            await asyncio.sleep(pause_s)
            position = await self._catalog_position(node)
            if position is not None and (position[1] is None or position[1] >= committed):
                return True
        return False

    # --- regions ---

    def _regions(self) -> Sequence[tuple[str, str]]:
        known = self._view.settings.get(REGIONS)
        values = {} if known is None else known.values
        return [
            (name, str(at)) for name, at in sorted(values.items()) if name != self._context.region
        ]

    async def _ask_region(self, region: tuple[str, str]) -> list[_Finding]:
        name, endpoint = region
        request = replication_pb2.IdentifyRequest(lists_keys=True)
        channel = self._context.platform.open_region_channel(endpoint)
        try:
            stub: Any = replication_pb2_grpc.ReplicationStub(channel)  # type: ignore[no-untyped-call]
            answer = await stub.Identify(request, timeout=REGION_TIMEOUT_S)
        except grpc.aio.AioRpcError:
            return [f"the region {name} does not answer"]
        finally:
            await channel.close()
        if answer.region != name or not answer.HasField("keys"):
            return [f"the region {name} does not say which keys it needs"]
        findings: list[_Finding] = [Need(key, Kind.REGION, name) for key in answer.keys.needed]
        if answer.keys.is_changing:
            findings.append(f"the region {name} is changing keys, or makes a backup or a restore")
        return findings

    # --- the store ---

    async def _read_store(self, wait_s: float, findings: list[_Finding]) -> StoreContents | None:
        """Return what the store holds, or add to `findings` why that is not known."""
        if self._survey is None:
            is_used = any(node.can_archive for node in disks_of(self._view))
            if not (is_used or landmarks(self._view) or key_history(self._view).homes):
                return StoreContents()
            findings.append(
                "the cluster has had a backup store, and this admin has no --backup-store"
            )
            return None
        try:
            async with asyncio.timeout(wait_s):
                return await self._survey.contents()
        except StoreError as error:
            findings.append(f"the backup store: {error}")
        except TimeoutError:
            findings.append(
                f"the backup store was not read to its end in {wait_s:g} seconds, but only {self._survey.count:,} "
                "objects: run `quorate encryption` with a longer --timeout"
            )
        return None


def _members(view: CatalogView) -> object:
    """Return the facts that must stay the same while evidence is gathered, so that it is all of one state."""
    keyring = view.rows(KeyringRow).get(CLUSTER)
    return (
        keyring and keyring.master_key_id,
        {node.node_id for node in disks_of(view)},
        is_changing_master_key(view),
        set(tables_changing_keys(view)),
    )
