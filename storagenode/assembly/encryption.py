"""Encryption as a feature of a storage node: it serves `StorageKeys`, and converts the disk."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

import msgspec
from prometheus_client.core import Metric

from catalog.kms.encryption_rows import DiskState
from proto import control_pb2
from proto.wire.key_messages import KeyOrder, KeyReport
from runtime.serial_changes import SerialChanges
from storagenode.assembly.core import Core
from storagenode.assembly.features import Feature
from storagenode.assembly.supervisor import EXIT_CONFIGURATION
from storagenode.data_directory import DamagedDirectory
from storagenode.encryption.conversion import Conversion
from storagenode.encryption.disk_keys import unknown_keys
from storagenode.encryption.key_file import KeyFile, decode_key_file
from storagenode.encryption.key_hiding import KeyHiding
from storagenode.joining.bootstrap import Belong
from storagenode.monitoring.metrics import gauge
from storagenode.workers.conversions.erasure import Erasures
from storagenode.workers.erasures.purges import Purges

log = logging.getLogger(__name__)

RENEW_AGAIN_S: Final = 10.0
"""The pause after a file of the held log could be neither rewritten nor given up."""
POLL_S: Final = 0.02
"""Seconds between looks whether retired segments of the log are gone."""
_DELETE_LATER: Final = "delete that once `quorate wait` has returned"
"""The advice for data that was set aside. Until the disk is rebuilt, it may be needed for a majority."""


class Encryption(Feature):
    """Applies the admin's orders about keys (`KeyOrder`), and reports how far the disk has followed them."""

    def __init__(self, core: Core) -> None:
        self._core, self._keys = core, core.keys
        self._conversion = Conversion(core.keys, core.engine, self._groups_of, self._renew_files)
        self._hiding = KeyHiding(
            core.keys,
            core.engine,
            self._conversion,
            core.reserve.room_bytes,
            core.disk.size_bytes,
            core.platform.now,
        )
        self._erasures = Erasures(core.node, core.engine, core.checkpoints.take)
        self._purges = Purges(core.node, core.engine, core.checkpoints.take, self._renew_files)
        self._order, self._order_id = KeyOrder(), b""
        self._unlocked = set(core.keys.file.tables)
        self._orders = SerialChanges()

    async def join(self, belong: Belong) -> None:
        """Give the disk a node key as it joins a cluster that encrypts, or founds one that shall."""
        core = self._core
        is_empty = not core.cluster_id() and not core.node.replicas
        if belong.is_encrypted:
            self.require_key(belong.master_key_ids)
        elif not (belong.created and core.options.encrypts):
            self.refuse_plain()
            return
        elif is_empty:
            self._require_key_to_found()
        if await self._keys.begin(is_empty=is_empty, in_use=belong.master_key_ids):
            self._conversion.wake.set()
            if is_empty:
                await core.peers.gate.raise_to(belong.cluster_version)
                await self._hiding.begin_hidden()
                extra = {"master_key_id": self._keys.file.master_key_id}
                log.info("this disk is encrypted: keep a copy of the master key", extra=extra)

    def refuse_plain(self) -> None:
        """End a node of an existing cluster that was told to encrypt, and whose disk would stay plain."""
        if self._core.options.refuses_plain and not self._keys.file.generation:
            log.critical(
                "cannot start: this node would store items in plain text, because --encryption on is only for "
                "new clusters: start without that flag, and run `quorate encryption on`"
            )
            self._core.disk.exit(EXIT_CONFIGURATION)

    def _require_key_to_found(self) -> None:
        """End a node that would found a plain cluster, although nobody has asked for one."""
        if self._keys.given_ids():
            return
        log.critical(
            "cannot start: the new cluster would store items in plain text: run `quorate auth new-master-key FILE` "
            "once, and give all processes --master-key-file FILE. For a plain cluster, pass --encryption off"
        )
        self._core.disk.exit(EXIT_CONFIGURATION)

    def require_key(self, key_ids: Collection[str]) -> None:
        """End a starting node whose disk would stay plain in a cluster that encrypts under one of these keys.

        Without any id, every master key will do. A disk that has a node key was checked when it was opened.
        """
        given = self._keys.given_ids()
        if self._keys.file.generation or (
            given and not (key_ids and set(given).isdisjoint(key_ids))
        ):
            return
        log.critical(
            "cannot start: the cluster encrypts under %s, and this node has %s. "
            "Give it the other nodes' key with --master-key-file",
            f"the master key {' or '.join(sorted(key_ids))}" if key_ids else "a master key",
            ", ".join(given) or "none",
        )
        self._core.disk.exit(EXIT_CONFIGURATION)

    def master_key_id(self) -> str:
        """Return the id of the disk's master key or, until it has a cluster, of the key that it would use."""
        core = self._core
        is_undecided = not (self._keys.file.generation or core.cluster_id() or core.node.catalog)
        if is_undecided and core.options.encrypts:
            return next(iter(self._keys.given_ids()), "")
        return self._keys.file.master_key_id

    def why_no_replicas(self) -> str:
        """Return why this node takes no further replica; empty if it does.

        A node without the key may be running when encryption is switched on. It goes on serving what it has, since
        the same may be true of a majority.
        """
        if self._order.generation and not self._keys.file.generation:
            return f"the cluster encrypts, and this node {self._keys.problem}"
        return ""

    def tasks(self) -> Iterable[Callable[[], Awaitable[None]]]:
        """Return the tasks that convert old data and keys, and that remove erased ones from the files."""
        return (self._conversion.run, self._hiding.run, self._erasures.run, self._purges.run)

    def metrics(self) -> Iterator[Metric]:
        """Yield whether the disk is encrypted, and how many tables cannot be read."""
        file = self._keys.file
        yield gauge(
            "disk_encrypted",
            "1 once no item lies in plain text on the disk.",
            min(file.converted, 1),
        )
        locked = len(file.tables) - len(self._keys.readable_tables())
        yield gauge(
            "tables_locked", "Tables with a KMS key that this node cannot read now.", locked
        )

    async def SetKeys(  # noqa: N802  # the names of gRPC methods are the schema's
        self, request: control_pb2.SetKeysRequest, context: Any
    ) -> control_pb2.SetKeysResponse:
        """Apply the order, if the request has one, and answer with this node's `KeyReport`."""
        del context
        if request.order:
            order = msgspec.msgpack.decode(request.order, type=KeyOrder)
            await self._orders.make(lambda: self._apply_order(order, request.order_id))
        elif self._keys.problem:  # the file of master keys may have changed
            await self._orders.make(lambda: self._apply_order(self._order, self._order_id))
        self._hiding.set_turn(has_turn=self._order.hiding_zone == self._core.options.az)
        return control_pb2.SetKeysResponse(
            node_id=self._core.presence.identity.node_id,
            order_id=self._order_id,
            report=msgspec.msgpack.encode(self._report()),
        )

    async def ErasePlainKeys(  # noqa: N802
        self, request: control_pb2.ErasePlainKeysRequest, context: Any
    ) -> control_pb2.ErasePlainKeysResponse:
        """Begin to erase the keys of a converted table's old partitions, and answer with what is left of them."""
        del context
        left = self._erasures.why_unfinished(request.table_id)
        for path, _ in self._core.disk.keys_set_aside():
            left = left or f"may have its old keys in {path}: {_DELETE_LATER}"
        return control_pb2.ErasePlainKeysResponse(
            node_id=self._core.presence.identity.node_id, left=left
        )

    async def PurgeTable(  # noqa: N802
        self, request: control_pb2.PurgeTableRequest, context: Any
    ) -> control_pb2.PurgeTableResponse:
        """Begin to rewrite the files that have held a table's deleted items, and answer with what is left."""
        del context
        left = self._purges.why_unfinished(request.table_id, request.token)
        for path, _ in self._core.disk.keys_set_aside():
            left = left or f"may have the items in {path}: {_DELETE_LATER}"
        node_id = self._core.presence.identity.node_id
        return control_pb2.PurgeTableResponse(node_id=node_id, left=left)

    async def _apply_order(self, order: KeyOrder, order_id: bytes) -> None:
        """Apply an order, start any conversion that is due, and react to tables that it locks or unlocks."""
        keys, node = self._keys, self._core.node
        before = keys.readable_tables()
        await keys.apply(order, self._held_tables)
        self._order, self._order_id = order, order_id
        after = keys.readable_tables()
        self._conversion.wake.set()
        unlocked = after - before
        for replica in [each for each in node.replicas.values() if each.table_id in unlocked]:
            # Its workers may have stopped at a locked record.
            node.changes.note(replica.group_id)
            if replica.status.is_leading and replica.feed.rules is not None:
                node.consumers.changed(replica)
        # A locked table must not stay readable elsewhere. Vector indexes hold its data in memory, and the Raft
        # log has its last writes under the node key, which the KMS key does not control.
        for table_id in before - after:
            node.vectors.searches.drop_table(table_id)
        self._guard_held_log()
        if (before - after) & self._held_tables():
            self._core.spawn(self._renew_log())

    def _guard_held_log(self) -> None:
        """Give the held log up when a table with a KMS key is locked or deleted.

        It may have that table's writes, even if no replica is here any more. The first order after a start counts
        every lock as new, because it may have come while the node was down.
        """
        locked = {table_id for table_id, table in self._order.tables.items() if table.is_locked}
        before, self._unlocked = self._unlocked, self._keys.file.tables.keys() - locked
        if before - self._unlocked:
            self._core.host.held.give_up("a table's key is locked or deleted")

    def _report(self) -> KeyReport:
        keys, order, store = self._keys, self._order, self._core.archive_store
        unknown = {
            table_id: found
            for table_id, table in keys.file.tables.items()
            if (found := unknown_keys(table, order.tables.get(table_id)))
        }
        return KeyReport(
            self._disk_state(),
            tuple(keys.unconverted_tables()),
            store is not None and store.has_old_uploads,
            # Before the first order, every key would seem to be unknown to the admin.
            unknown if self._order_id else {},
            {
                public: secret
                for public, secret in keys.secrets.items()
                if public not in order.secrets
            },
            keys.given_ids(),
            self._hiding.wants_turn,
        )

    def _disk_state(self) -> DiskState:
        """Return how far the disk is encrypted. What was set aside after damage counts against it."""
        file = self._keys.file
        note = self._keys.problem or self._conversion.progress or self._hiding.note()
        state = DiskState(file.master_key_id, file.converted, note, signs=True, hidden=file.hidden)
        for path, content in self._core.disk.keys_set_aside() if file.converted else ():
            with suppress(DamagedDirectory):
                aside = KeyFile() if content is None else decode_key_file(content)
                if not aside.converted:
                    note = f"has plain data in {path}: {_DELETE_LATER}"
                    return replace(state, generation=0, hidden=0, note=note)
                if file.hidden and not aside.hidden:
                    state = replace(
                        state, hidden=0, note=f"has readable keys in {path}: {_DELETE_LATER}"
                    )
        return state

    def _held_tables(self) -> set[int]:
        return {replica.table_id for replica in self._core.node.replicas.values()}

    def _groups_of(self, table_id: int) -> list[int]:
        return [
            group
            for group, replica in self._core.node.replicas.items()
            if replica.table_id == table_id
        ]

    async def _renew_log(self) -> None:
        """Return once the Raft log has no segment from before this call."""
        core = self._core
        # Entries on their way to a held file stay in the log until that write has ended.
        done = asyncio.Event()
        core.host.held.when_done(done.set)
        await done.wait()
        await core.checkpoints.take()
        core.host.log.retire_segments()
        while core.host.log.has_retired_segments():
            await core.node.durable()
        while core.host.log.is_removing_segments():  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)

    async def _renew_files(self) -> None:
        """Return once neither the Raft log nor the held log has data under an older node key."""
        await self._renew_log()
        results: asyncio.Queue[bool] = asyncio.Queue()
        self._core.host.held.renew(results.put_nowait)
        while not await results.get():
            await asyncio.sleep(RENEW_AGAIN_S)
            self._core.host.held.renew(results.put_nowait)
