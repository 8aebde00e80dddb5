"""Stored items: what is packed comes back, and damage anywhere is found."""

from zlib import crc32

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from datamodel.errors import Corruption
from datamodel.items.stored_items import (
    _HEADER_SIZE,
    NewerRecord,
    check_record,
    open_record,
    pack_record,
    record_region,
    record_size,
    record_timestamp,
    record_to_wire,
)
from proto.wire.items import check_item, size_of_item, unpack_item
from tests.support.stored_bytes import record_log_index

BODY = b'{"pk":{"S":"a"}}'
RECORD = pack_record(BODY, 3, 1_700_000_000_000_000, 42, region=7)


def assert_no_body_comes_out(record, error):
    for read in (open_record, record_to_wire):
        with pytest.raises(error):
            read(record)


@settings(max_examples=100)
@given(
    st.binary(max_size=200),
    st.integers(0, 2**32 - 1),
    st.integers(0, 2**64 - 1),
    st.integers(0, 2**64 - 1),
    st.integers(0, 2**16 - 1),
)
def test_what_is_packed_comes_back(body, size, timestamp, log_index, region):
    record = pack_record(body, size, timestamp, log_index, region)
    check_record(record, "here")
    assert len(record) == _HEADER_SIZE + len(body)
    assert open_record(record) == body
    assert record_size(record) == size
    assert record_timestamp(record) == timestamp
    assert record_log_index(record) == log_index
    assert record_region(record) == region
    sent = record_to_wire(record)
    check_item(sent, "here")
    assert unpack_item(sent) == (body, size)
    assert size_of_item(sent) == size


def test_stored_bytes_never_change():
    header = "01000007" + "00000003" + "00060a24181e4000" + "000000000000002a" + "8b39ffba"
    assert bytes.fromhex(header) + BODY == RECORD


def test_the_wire_carries_what_earlier_releases_send_and_read():
    header = "01000007" + "00000003" + "00060a24181e4000" + "000000000000002a" + "8b39ffba"
    earlier = bytes.fromhex(header) + BODY
    assert unpack_item(earlier) == (BODY, 3)
    assert record_to_wire(RECORD) == earlier


def test_a_plain_record_is_sent_without_a_copy():
    assert record_to_wire(RECORD) is RECORD


@pytest.mark.parametrize("at", range(len(RECORD)))
@pytest.mark.parametrize("bit", [0x01, 0x80])
def test_every_changed_bit_is_found(at, bit):
    damaged = bytearray(RECORD)
    damaged[at] ^= bit
    with pytest.raises(Corruption, match="key 0a"):
        check_record(bytes(damaged), "key 0a")
    assert_no_body_comes_out(bytes(damaged), Corruption)
    with pytest.raises(Corruption, match="key 0a"):
        check_item(bytes(damaged), "key 0a")


@pytest.mark.parametrize("length", [0, 1, _HEADER_SIZE - 1, _HEADER_SIZE, len(RECORD) - 1])
def test_a_cut_record_is_found(length):
    with pytest.raises(Corruption):
        check_record(RECORD[:length], "here")
    assert_no_body_comes_out(RECORD[:length], Corruption)
    with pytest.raises(Corruption):
        check_item(RECORD[:length], "here")


@pytest.mark.parametrize("first", [b"\x02\x00", b"\x01\x80"])
def test_a_record_of_a_newer_release_is_told_from_a_damaged_one(first):
    head, body = first + RECORD[2 : _HEADER_SIZE - 4], RECORD[_HEADER_SIZE:]
    whole = head + crc32(body, crc32(head)).to_bytes(4, "big") + body
    with pytest.raises(NewerRecord, match=f"found {first.hex()}"):
        check_record(whole, "here")
    assert_no_body_comes_out(whole, NewerRecord)
    with pytest.raises(Corruption, match="checksum"):
        check_record(first + RECORD[2:], "here")


def test_the_size_of_a_cut_record_raises_nothing():
    """Threads of cold reads take it before anybody has verified the record."""
    assert [record_size(RECORD[:length]) for length in range(8)] == [0] * 8
