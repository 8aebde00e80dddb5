"""A stream's records, and the writes that they come to. Pure. Images stay JSON, as they were sent."""

from collections.abc import Iterable
from decimal import Decimal
from typing import Any, NamedTuple, TypeAlias

import msgspec

from cli.client.replicator_state import Key
from cli.client.writing import delete_request, put_request

KeyValue: TypeAlias = frozenset[tuple[str, str | Decimal]]


class Change(msgspec.Struct, rename="pascal"):
    """The member `dynamodb` of a record."""

    keys: Key
    sequence_number: str
    approximate_creation_date_time: float
    new_image: msgspec.Raw = msgspec.Raw(b"null")
    stream_view_type: str = ""


class Record(msgspec.Struct, rename="camel"):
    """A record of a stream."""

    event_name: str
    dynamodb: Change
    user_identity: dict[str, Any] | None = None

    @property
    def is_expiry(self) -> bool:
        """Whether it is a deletion by time to live. An erasure's records name another type of identity."""
        return self.event_name == "REMOVE" and (self.user_identity or {}).get("Type") == "Service"


class Writes(NamedTuple):
    """What some records come to. No key occurs twice, so the writes may be made in any order.

    Attributes:
        requests: Members of BatchWriteItem.
        unknown: The keys whose records lack the new image. Their items must be read from the source.
    """

    requests: list[msgspec.Raw]
    unknown: list[Key]


def value_of(key: Key) -> KeyValue:
    """Return what is equal for two spellings of one key: attributes come in any order, and 1.0 is 1."""
    return frozenset(
        (name, Decimal(text) if kind == "N" else text)
        for name, value in key.items()
        for kind, text in value.items()
    )


def writes_of(records: Iterable[Record]) -> Writes:
    """Return the writes for the last record of each key. The records of a key must be in the stream's order.

    Their times cannot order them, being whole seconds.
    """
    last = {value_of(each.dynamodb.keys): each for each in records}
    writes = Writes([], [])
    for record in last.values():
        change = record.dynamodb
        if record.event_name != "REMOVE" and len(change.new_image) > len(b"null"):
            writes.requests.append(put_request(bytes(change.new_image)))
        elif record.event_name == "REMOVE" and change.stream_view_type.startswith("NEW_"):
            writes.requests.append(delete_request(msgspec.json.encode(change.keys)))
        else:
            # Also for a deletion: where items are read, the target may already have the one that was put later.
            writes.unknown.append(change.keys)
    return writes
