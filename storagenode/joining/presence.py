"""A node's identity and addresses, as it presents them to others."""

import asyncio
import threading
from collections.abc import Callable

import msgspec

from proto.wire import features
from proto.wire.messages import PROTOCOL_VERSION, Hello
from storagenode.data_directory import (
    BLOBS_VERSION,
    ENCRYPTED_VERSION,
    REPAIRS_FORMAT,
    SHARED_GROUPS_VERSION,
    STOP_KEYS_VERSION,
    Identity,
)
from storagenode.network.peers import STORAGE_ROLE

_SHARING = features.SHARED_GROUPS | features.JOINT_TRANSACTIONS


class Presence:
    """How one node presents itself.

    Attributes:
        identity: Identity of the node's disk.
        host: The machine that the node shares with others; empty if it names none.
        has_shared_groups: Whether the node takes part in shared groups.
        can_encrypt: Whether its disk may take the format for that.
        can_repair: Whether its disk may take the format that repairs of global tables need.
        link: Address of its links; empty until it listens.
        grpc: Address of its gRPC services; empty until it listens.
        metrics: Address of `/metrics`; empty until it listens.
        starts: How often a node has started on this disk; 0 if that is not noted.
    """

    def __init__(
        self,
        identity: Identity,
        store: Callable[[Identity], None],
        *,
        host: str = "",
        format_max: int = REPAIRS_FORMAT,
        makes_spans: bool = False,
        is_inspected: bool = False,
    ) -> None:
        """Create the presence of a node that does not listen yet.

        Args:
            identity: The identity as loaded from the disk.
            store: Stores a changed identity durably. It may be called in a thread.
            host: See the attribute.
            format_max: The highest format that the disk may take, unless it has a higher one already.
            makes_spans: Whether the node wants to be notified of traces.
            is_inspected: Whether it answers questions about itself.
        """
        self._format_max = max(format_max, identity.version)
        self.has_shared_groups = self._format_max >= SHARED_GROUPS_VERSION
        self.can_encrypt = self._format_max >= ENCRYPTED_VERSION
        self.can_repair = self._format_max >= REPAIRS_FORMAT
        self.identity = identity
        self.host = host
        self.link = ""
        self.grpc = ""
        self.metrics = ""
        self.starts = 0
        self._store = store
        self._storing = threading.Lock()
        self._stored_version = identity.version
        self._features = (
            features.ROUTES
            | features.CLUSTER_TIME
            | features.RECOUNTS
            | features.DISK_RESERVE
            | features.DISK_REPORTS
            | features.HEALTH
            | features.SHARED_VECTORS
            | (features.TRACES if makes_spans else 0)
            | (features.INSPECTIONS if is_inspected else 0)
        )

    def hello(self) -> Hello:
        """Return the node's hello for its links."""
        identity = self.identity
        return Hello(
            PROTOCOL_VERSION,
            identity.cluster_id,
            STORAGE_ROLE,
            identity.node_id,
            identity.name,
            identity.az,
            self.link,
            self.grpc,
            self.starts,
            self._features | (_SHARING if self.has_shared_groups else 0),
            host=self.host or identity.name,
        )

    def client_hello(self) -> Hello:
        """Return the node's hello as a client of the cluster, for links that carry no raft messages."""
        return msgspec.structs.replace(self.hello(), role="client")

    def use_shared_groups(self) -> None:
        """Raise the disk's format, so that older releases refuse it. Call this before writing any shared group."""
        self._require_format(SHARED_GROUPS_VERSION)

    def use_encryption(self) -> None:
        """Raise the disk's format. Call this when it has its key file, and before writing anything encrypted."""
        self._require_format(ENCRYPTED_VERSION)

    def _require_format(self, version: int) -> None:
        if self._stored_version < version:
            self._take_format(version)
            self._store_identity()

    def use_stop_keys(self) -> bool:
        """Whether the engine may write stop keys."""
        return self._use_format(STOP_KEYS_VERSION)

    def use_blobs(self) -> bool:
        """Whether the engine may write blob files."""
        return self._use_format(BLOBS_VERSION)

    def _use_format(self, version: int) -> bool:
        """Whether the disk durably has a format, so that older releases refuse it.

        The first call stores that format in a thread, since the disk is busy when the engine wants it.
        """
        if self.identity.version < version <= self._format_max:
            self._take_format(version)
            asyncio.get_running_loop().run_in_executor(None, self._store_identity)
        return self._stored_version >= version

    def belongs_to(self, cluster_id: str) -> None:
        """Store the cluster's id durably, and present it from now on."""
        self.identity = msgspec.structs.replace(self.identity, cluster_id=cluster_id)
        self._store_identity()

    def _take_format(self, version: int) -> None:
        if self.identity.version < version:
            self.identity = msgspec.structs.replace(self.identity, version=version)

    def _store_identity(self) -> None:
        with self._storing:
            identity = self.identity
            self._store(identity)
            self._stored_version = identity.version
