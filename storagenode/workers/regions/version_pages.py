"""Lists the versions of a partition's items, for a comparison with another region's, or for a copy."""

from collections.abc import Callable
from hashlib import blake2b
from typing import Final

from datamodel.items.items import comparable_item, decode_item
from datamodel.items.key_encoding import KEYSPACE_SIZE
from datamodel.items.stored_items import open_record
from proto.wire.link import Link
from proto.wire.messages import WrongPartition
from proto.wire.region_messages import AskVersions, Entry, ItemState, Version, Versions
from storagenode.engines.engine import DATA, Engine
from storagenode.replicas.failures import DAMAGE, UNREADABLE
from storagenode.replicas.leading.versions import region_of
from storagenode.replicas.replica import Replica
from storagenode.replicas.versions import stored_version
from storagenode.workers.regions.entries import PAGE_BYTES, read_page

ITEMS_MAX: Final = 500
"""Maximum keys that one request looks up."""
DIGEST_SIZE: Final = 16


class VersionPages:
    """Answers for the partitions that are led here."""

    def __init__(self, engine: Engine, flush: Callable[[], None]) -> None:
        """Create a node's answerer of version requests.

        Args:
            engine: The store.
            flush: Brings what is applied into it.
        """
        self._engine = engine
        self._flush = flush

    def answer(self, replica: Replica, link: Link, request: AskVersions) -> None:
        """Answer a request for a replica of this node.

        Other regions expire items by the answer, so it must not come from a deposed leader that lacks a renewal.
        """
        replica.confirm_leadership(lambda leads: self._answer(replica, link, request, leads))

    def _answer(self, replica: Replica, link: Link, request: AskVersions, leads: bool) -> None:
        if not (leads and replica.status.is_leading):
            link.send(replica.status.refusal(request.id))
            return
        is_inside = all(replica.start <= k < replica.end for k in request.keys or [request.start])
        if not is_inside or (replica.feed.may_be_replaced and not request.is_for_copy):
            link.send(WrongPartition(request.id, request.group))
            return
        self._flush()
        try:
            if request.is_for_copy:
                answer = self._entries(replica, request)
            elif request.keys:
                answer = self._states(replica, request)
            else:
                answer = self._page(replica, request)
        except UNREADABLE as error:
            if isinstance(error, DAMAGE):
                replica.fail(error)
            link.send(replica.status.refusal(request.id))
            return
        link.send(answer)

    def _page(self, replica: Replica, request: AskVersions) -> Versions:
        region = region_of(replica.feed)
        end = min(request.end, replica.end)
        page = read_page(self._engine, request.start, end, region, request.items_max)
        digest = count = 0
        listed = []
        for key, version, body in page.entries:
            if body is not None:
                digest ^= int.from_bytes(_digest(key, version, body), "big")
                count += 1
                if request.is_listed:
                    listed.append(ItemState(key, version, _content(body)))
        return Versions(request.id, page.upto, count, digest.to_bytes(DIGEST_SIZE, "big"), listed)

    def _entries(self, replica: Replica, request: AskVersions) -> Versions:
        region = region_of(replica.feed)
        if not request.keys:
            page = read_page(self._engine, request.start, replica.end, region, request.items_max)
            return Versions(request.id, page.upto, 0, b"", entries=page.entries)
        entries: list[Entry] = []
        count = size_bytes = 0
        for key in request.keys[:ITEMS_MAX]:
            page = read_page(self._engine, key, key + b"\0", region, 1)
            entries += page.entries
            count, size_bytes = count + 1, size_bytes + page.size_bytes
            if size_bytes >= PAGE_BYTES:
                break
        return Versions(request.id, b"", count, b"", entries=entries)

    def _states(self, replica: Replica, request: AskVersions) -> Versions:
        region = region_of(replica.feed)
        listed = []
        for key in request.keys[:ITEMS_MAX]:
            record = self._engine.get(DATA + key)
            content = b"" if record is None else _content(open_record(record))
            version = stored_version(self._engine, key, region)
            listed.append(ItemState(key, version, content, replica.feed.forgotten_us))
        return Versions(request.id, b"", len(listed), b"", listed)


def _digest(key: bytes, version: Version, body: bytes) -> bytes:
    timestamp, region = version
    own = key[KEYSPACE_SIZE:]
    head = len(own).to_bytes(4, "big") + timestamp.to_bytes(8, "big") + region.to_bytes(2, "big")
    return blake2b(head + own + body, digest_size=DIGEST_SIZE).digest()


def _content(body: bytes) -> bytes:
    """Digest an item's attributes as DynamoDB compares them; sets have no order."""
    return blake2b(comparable_item(decode_item(body)), digest_size=DIGEST_SIZE).digest()
