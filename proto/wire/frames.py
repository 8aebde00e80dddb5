"""The frame: everything one turn of the event loop has for a peer, in one piece.

    frame   := length:u32  crc32:u32  version:u8  payload[length]        (little endian)
    payload := msgpack array of messages (`messages.py`)

`length` and `crc32` are those of the payload. A frame that is too long, of another version, with a wrong
checksum or with a payload that is no list of known messages raises `BadFrame`: the link is closed, nothing
of the frame is acted on.

A turn that has more than `TURN_BYTES_MAX` to say says it in several frames (`encode_frames`): only a message that
is larger by itself makes a larger frame.
"""

import struct
from collections.abc import Sequence

import msgspec
from zlib_ng.zlib_ng import crc32

from proto.wire.messages import Message

FRAME_VERSION = 1
HEADER = struct.Struct("<IIB")
# Maximum size of a frame. The largest batch of Raft fits (`Settings.payload_bytes_max`).
FRAME_BYTES_MAX = 64 << 20
TURN_BYTES_MAX = 1 << 20

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[Message]).decode
_HEADER_SIZE = HEADER.size
_LIST_HEAD_BYTES_MAX = 5
_VIEWED_BYTES = 8 << 10


class BadFrame(Exception):
    """The peer sent bytes that are no frame of this protocol."""


def encode_frames(messages: Sequence[Message]) -> list[bytes]:
    """Bytes of frames that carry `messages` in order: one, or a few if that had more than `TURN_BYTES_MAX`."""
    payload = _encode(messages)
    if len(payload) <= TURN_BYTES_MAX - _HEADER_SIZE or len(messages) < 2:
        return [_framed(payload)]
    del payload
    frames: list[bytes] = []
    gathered: list[bytes] = []
    size = _LIST_HEAD_BYTES_MAX
    for message in messages:
        encoded = _encode(message)
        if gathered and size + len(encoded) > TURN_BYTES_MAX - _HEADER_SIZE:
            frames.append(_frame_of(gathered))
            gathered = []
            size = _LIST_HEAD_BYTES_MAX
        gathered.append(encoded)
        size += len(encoded)
    frames.append(_frame_of(gathered))
    return frames


def _frame_of(encoded: list[bytes]) -> bytes:
    """A frame of messages that are encoded already."""
    count = len(encoded)
    if count < 16:
        head = bytes((0x90 | count,))
    elif count < 1 << 16:
        head = b"\xdc" + count.to_bytes(2, "big")
    else:
        head = b"\xdd" + count.to_bytes(4, "big")
    return _framed(b"".join((head, *encoded)))


def _framed(payload: bytes) -> bytes:
    return HEADER.pack(len(payload), crc32(payload), FRAME_VERSION) + payload


class FrameReader:
    """Cuts a byte stream into frames, whatever pieces the stream arrives in."""

    __slots__ = ("_buffer", "_bytes_max", "_need")

    def __init__(self, bytes_max: int = FRAME_BYTES_MAX) -> None:
        self._buffer = bytearray()
        self._bytes_max = bytes_max
        self._need = _HEADER_SIZE

    def feed(self, data: bytes) -> list[list[Message]]:
        """Take bytes as they came; return the messages of every frame now complete.

        Raises:
            BadFrame: The stream is damaged or not of this protocol; do not feed more.
        """
        # The common case: no remainder, and whole frames only.
        source: bytes | bytearray = data
        if self._buffer:
            source = self._buffer
            source += data
            if len(source) < self._need:
                return []
            self._buffer = bytearray()
        frames: list[list[Message]] = []
        position, end = 0, len(source)
        self._need = _HEADER_SIZE
        while end - position >= _HEADER_SIZE:
            length, checksum, version = HEADER.unpack_from(source, position)
            if version != FRAME_VERSION:
                raise BadFrame(f"frame version {version}, expected {FRAME_VERSION}")
            if length > self._bytes_max:
                raise BadFrame(f"frame of {length} bytes, limit {self._bytes_max}")
            stop = position + _HEADER_SIZE + length
            if stop > end:
                self._need = _HEADER_SIZE + length
                break
            # Copying a small slice is faster than making a view of it.
            payload = (source if length < _VIEWED_BYTES else memoryview(source))[
                position + _HEADER_SIZE : stop
            ]
            if crc32(payload) != checksum:
                raise BadFrame("frame checksum does not match")
            try:
                frames.append(_decode(payload))
            except (msgspec.MsgspecError, UnicodeDecodeError) as error:
                raise BadFrame(f"frame payload: {error}") from error
            position = stop
        if position < end:
            self._buffer += source[position:]
        return frames
