"""The token from which a watch goes on: its stream, and its position in each shard. Pure.

    token = "1." · base64url(zlib(JSON [stream's ARN, {shard id: sequence number}]))

The positions may include `positions.COMPLETE`.
Clients store tokens, so every later release must read this version. A token grants nothing, and so is not signed.
"""

import zlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from typing import Final

import msgspec

from datamodel.errors import ValidationError
from router.streams.follow import ShardRecords
from runtime.streams.stream_ids import parse_shard_id

CONTENT_BYTES_MAX: Final = 4 << 20
"""The most that a token may inflate to: some 40,000 shards."""

_VERSION: Final = "1."
_decode: Final = msgspec.json.Decoder(tuple[str, dict[str, str]]).decode


class Progress:
    """How far one watch has come.

    Attributes:
        arn: Its stream.
        positions: The sequence number up to which each shard was read, by shard id.
        has_moved: Whether that has changed since the last `take_token`.
    """

    def __init__(self, arn: str, token: str, table: str = "") -> None:
        """Begin at a token, which may be empty. With one, `arn` may be. Raises `ValidationError`.

        `table`, a name or an ARN, is only compared with the stream's ARN. It is not looked up, because it may
        have a newer stream by now, or name a newer table.
        """
        self.arn, self.positions = _read(token) if token else (arn, {})
        self.has_moved = False
        if arn not in ("", self.arn):
            raise ValidationError("The resume token is of another stream")
        table_arn = self.arn.rpartition("/stream/")[0]
        if table not in ("", table_arn, table_arn.partition(":table/")[2]):
            raise ValidationError(
                f"The {'resume token' if token else 'stream'} is of another table"
            )

    def take(self, batch: ShardRecords) -> None:
        """Move behind a batch."""
        self.positions.update(batch.positions)
        if batch.shard:
            self.positions[batch.shard] = batch.resume_after
            self.has_moved = True
        elif batch.listed:
            self._forget_all_but(batch.listed)

    def _forget_all_but(self, listed: frozenset[str]) -> None:
        """Drop trimmed shards. A listing may be behind, so that needs a later shard of the same partition."""
        if unlisted := self.positions.keys() - listed:
            newest = dict(sorted((each.group, each.first) for each in map(parse_shard_id, listed)))
            for name in unlisted:
                if (shard := parse_shard_id(name)).first < newest.get(shard.group, 0):
                    del self.positions[name]

    def take_token(self) -> str:
        """Return the token of the present positions."""
        self.has_moved = False
        content = msgspec.json.encode((self.arn, self.positions))
        return _VERSION + urlsafe_b64encode(zlib.compress(content, 1)).decode()


def _read(token: str) -> tuple[str, dict[str, str]]:
    inflater = zlib.decompressobj()
    try:
        packed = urlsafe_b64decode(token.removeprefix(_VERSION))
        content = inflater.decompress(packed, CONTENT_BYTES_MAX)
        if token.startswith(_VERSION) and inflater.eof:
            return _decode(content)
    except (ValueError, zlib.error):
        pass
    raise ValidationError("The resume token is damaged, or of a newer release")
