"""Encodes change feed records as msgpack and reads them from the engine. `stored_items` packs and opens them."""

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from datamodel.errors import Corruption
from datamodel.items.items import encode_item
from datamodel.items.local_indexes import project
from datamodel.items.partial_items import reader_of
from datamodel.items.stored_items import open_feed_record, pack_feed_record
from proto.wire.feed_messages import CAUSE_ERASURE, FeedRecord
from storagenode.engines.engine import View, feed_key

_UNERASED: Final = FeedRecord.__struct_fields__.index("is_erased")
_WITHOUT_SIZES: Final = FeedRecord.__struct_fields__.index("old_size")
_UNDECIDED: Final = FeedRecord.__struct_fields__.index("decided_us")

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(FeedRecord).decode


def encode_feed_record(record: FeedRecord) -> bytes:
    """Return the stored form.

    A record without later fields has the bytes that earlier releases stored: scrubs compare replicas byte by byte.
    """
    if record.is_erased:
        return pack_feed_record(_encode(record))
    if record.new_size or record.old_size:
        count = _UNERASED
    else:
        count = _WITHOUT_SIZES if record.decided_us or record.has_undo else _UNDECIDED
    return pack_feed_record(_encode(msgspec.structs.astuple(record)[:count]))


def decode_feed_record(data: bytes) -> FeedRecord:
    """A stored record.

    Raises:
        NewerRecord: Of a newer release.
        Corruption: Damaged.
    """
    body = open_feed_record(data)
    try:
        return _decode(body)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise Corruption("feed record", "msgpack of a record", error) from error


def as_streamed(record: FeedRecord, key_names: Iterable[str]) -> FeedRecord:
    """Return a record as a stream's readers and triggers may have it: of an erased item, only the keys.

    The feed itself keeps the whole image, from which global indexes find their entries.
    """
    if record.old is None or not (record.is_erased or record.cause == CAUSE_ERASURE):
        return record
    names = frozenset(key_names)
    keys = encode_item(project(reader_of(names)(record.old), names))
    return msgspec.structs.replace(record, old=keys, old_size=0, is_erased=True)


def read_feed(view: View, group: int, after: int, upto: int) -> Iterator[FeedRecord]:
    """Yield the records in (after, upto] of a partition's feed, in order and without gap.

    Raises:
        EngineFailure: The engine cannot read.
        NewerRecord: Of a newer release.
        Corruption: Damaged, or some are missing.
    """
    position = after
    cursor = view.iterate(feed_key(group, after + 1), feed_key(group, upto + 1))
    try:
        for _, data in cursor:
            record = decode_feed_record(data)
            position += 1
            if record.position != position:
                raise Corruption("change feed", f"record {position}", f"record {record.position}")
            yield record
            if position == upto:
                break  # the next step would pass over what the next feed has trimmed
    finally:
        cursor.close()
    if position < upto:
        raise Corruption("change feed", f"records up to {upto}", f"up to {position}")
