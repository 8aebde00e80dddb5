"""What a measured system offers, the items that it stores, and the peers' certificates."""

import base64
import random
import socket
import ssl
import subprocess
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any, NamedTuple

from tests.bench.capacity.load import Client

FILLER_BYTES = 940
"""With its keys, its token twice and the names of its attributes, an item comes to about 1,000 bytes."""
COLLECTION_ITEMS = 20
"""The items under one partition key."""
USER, STRANGER, SERVER = "app", "stranger", "server"


class Item(NamedTuple):
    """One version of an item. `token` is its key in both indexes, so every put moves both entries."""

    pk: str
    sk: int
    token: str
    filler: str


def new_item(number: int) -> Item:
    """Return a version of an item with random contents."""
    collection, sk = divmod(number, COLLECTION_ITEMS)
    filler = base64.b64encode(random.randbytes(FILLER_BYTES * 3 // 4)).decode()
    return Item(f"c{collection:06}", sk, random.randbytes(9).hex(), filler)


class System(ABC):
    """Three running replicas, with TLS on every link, authentication, and one empty table.

    A constructor gets an `ExitStack` that stops the system, an empty directory, and `has_consumers`: whether
    the table has two indexes, a stream of its changes and point-in-time recovery.
    """

    name: str

    @abstractmethod
    def connect(self, in_flight: int) -> Client:
        """Connect as the user, with room for so many requests."""

    @abstractmethod
    def put(self, item: Item) -> Any:
        """Return the request that creates or replaces the item."""

    @abstractmethod
    def get(self, item: Item) -> Any:
        """Return the request for a strongly consistent read of the item's key."""

    @abstractmethod
    def roles(self) -> dict[str, list[int]]:
        """Return the pids of all processes, by role."""

    @abstractmethod
    def followers(self) -> list[int]:
        """Return the pids of the two processes that receive the leader's log."""

    @abstractmethod
    def check(self) -> None:
        """Assert that each replica syncs its log, that consumers work and that a stranger is refused."""

    def wait_for_indexes(self, client: Client, newest: list[Item]) -> None:  # noqa: B027
        """Return when the indexes have these items. Most systems write them before they answer."""

    def wait_for_archive(self) -> None:  # noqa: B027
        """Return when the archive has no work left that the writes so far have made due."""


def create_certificates(directory: Path) -> None:
    """Write NAME.crt and NAME.key for the peers' servers, their user and a stranger. trusted.crt has all."""
    trusted = ""
    for name in (SERVER, USER, STRANGER):
        subprocess.run(
            [
                "openssl", "req", "-x509", "-noenc", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
                "-subj", f"/CN={name}", "-addext", "subjectAltName=IP:127.0.0.1",
                "-keyout", f"{name}.key", "-out", f"{name}.crt",
            ],
            cwd=directory, check=True, capture_output=True,
        )  # fmt: skip
        trusted += (directory / f"{name}.crt").read_text()
    (directory / "trusted.crt").write_text(trusted)


def context_of(directory: Path, name: str) -> ssl.SSLContext:
    """Return a client's context with one of the certificates of `create_certificates`."""
    context = ssl.create_default_context(cafile=directory / "trusted.crt")
    context.load_cert_chain(directory / f"{name}.crt", directory / f"{name}.key")
    return context


def connected(port: int) -> socket.socket:
    """Return a connection on loopback that sends without delay."""
    connection = socket.create_connection(("127.0.0.1", port), 60)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection
