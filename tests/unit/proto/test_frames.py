"""Frames: whatever pieces they arrive in, whole or refused."""

import struct
import zlib

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from proto.wire.frames import (
    FRAME_VERSION,
    HEADER,
    TURN_BYTES_MAX,
    BadFrame,
    FrameReader,
    encode_frames,
)
from proto.wire.messages import Action, Get, Hello, NotLeader, RaftBatch, Value, Write

MESSAGES = [
    Hello(1, "c", "router", "n", "router-0", "az1"),
    Get(1, 2, b"\x00key", True, 500),
    Write(3, 4, b"r" * 16, [Action(0, b"k", b"{}", 5, condition="a = :b", values=b"{}")], 100),
    Value(1, None),
    Value(2, b"\xff" * 1000),
    RaftBatch(b"opaque"),
    NotLeader(9, None),
]


@given(st.lists(st.integers(1, 60), min_size=1, max_size=40))
def test_any_cut_gives_the_same_frames(cuts):
    stream = b"".join(encode_frames(MESSAGES) + encode_frames(MESSAGES[:1]) + encode_frames([]))
    reader, got, position, n = FrameReader(), [], 0, 0
    while position < len(stream):
        size = cuts[n % len(cuts)]
        got += reader.feed(stream[position : position + size])
        position, n = position + size, n + 1
    assert got == [MESSAGES, MESSAGES[:1], []]


@pytest.mark.parametrize("position", range(HEADER.size + 3))
def test_a_flipped_bit_is_refused(position):
    frame = bytearray(encode_frames([Get(1, 2, b"key", True)])[0])
    frame[position] ^= 0x10
    with pytest.raises(BadFrame):
        # A changed length may wait for more bytes; give it enough of them.
        FrameReader(1 << 16).feed(bytes(frame) + b"\x00" * (1 << 17))


def frame_of(payload: bytes) -> bytes:
    return HEADER.pack(len(payload), zlib.crc32(payload), FRAME_VERSION) + payload


@pytest.mark.parametrize(
    "payload",
    [
        b"",
        b"\xc1",
        b"\x01",
        b"\x91\x01",
        b"\x91\x92\xcd\x7f\xff\x01",  # an unknown message code
        b"\x91\x93\x0b\x01\x02",  # a Get that lacks members
        b"\x91\x95\x0b\xa1x\x02\xc4\x01k\xc3",  # a Get whose id is a string
        b"\x91" * 5000,
    ],
)
def test_a_payload_that_is_no_list_of_messages_is_refused(payload):
    with pytest.raises(BadFrame):
        FrameReader().feed(frame_of(payload))


def test_an_oversized_frame_is_refused_before_it_is_read():
    with pytest.raises(BadFrame, match="limit"):
        FrameReader(1000).feed(struct.pack("<IIB", 1001, 0, FRAME_VERSION))


def test_a_turn_with_much_to_say_says_it_in_several_frames():
    messages = [Value(n, b"x" * 300_000) for n in range(20)]
    frames = encode_frames(messages)
    assert max(map(len, frames)) <= TURN_BYTES_MAX
    reader = FrameReader()
    assert [m for frame in frames for each in reader.feed(frame) for m in each] == messages
    many = [Value(n, b"x" * 40) for n in range(70_000)]  # (so long a list begins in another way)
    assert [m for f in encode_frames(many) for each in reader.feed(f) for m in each] == many
    assert len(encode_frames(messages[:2])) == 1
    assert len(encode_frames([Value(1, b"x" * (2 * TURN_BYTES_MAX))])) == 1


def test_processes_that_know_nothing_of_limited_answers_are_understood_and_understand():
    class OldGet(msgspec.Struct, array_like=True, tag=11):
        id: int
        group: int
        key: bytes
        strong: bool
        timeout_ms: int = 0
        after: int = 0

    old, new = OldGet(1, 7, b"k", True, 100, 5), Get(1, 7, b"k", True, 100, 5, answer_max=32 << 10)
    encode = msgspec.msgpack.encode
    assert msgspec.msgpack.decode(encode(new), type=OldGet) == old
    assert msgspec.msgpack.decode(encode(old), type=Get) == Get(1, 7, b"k", True, 100, 5)


@pytest.mark.parametrize("size", [8000, 9000])
@pytest.mark.parametrize("piece", [1000, 13_000, 100_000])
def test_long_frames_are_read_from_any_pieces(size, piece):
    frames = [[Value(n, bytes([n]) * size)] for n in range(5)]
    stream, reader = b"".join(encode_frames(each)[0] for each in frames), FrameReader()
    pieces = (stream[at : at + piece] for at in range(0, len(stream), piece))
    assert [frame for each in pieces for frame in reader.feed(each)] == frames
