"""No key and nonce are used twice when a virtual machine is set back with its memory. A copy stands for that."""

import secrets
from copy import copy, deepcopy

import pytest

from cli.client.spool import TemporaryKey
from datamodel.items.key_encoding import table_range
from runtime.encryption.key_pairs import public_key
from storagenode.encryption.cipher import NODE_MARK, TABLE_MARK, DiskCipher
from storagenode.engines.engine import DATA

NODE_KEY, TABLE_SECRET = bytes(range(32)), bytes(range(32, 64))
KEY = DATA + table_range(1)[0] + b"an item"
RECORD = b"the same bytes, so that a repeated key and nonce give the same value"

WAYS = {
    "a block": lambda cipher: [cipher.encrypt_block(RECORD, KEY)],
    "a record": lambda cipher: [cipher.encrypt(KEY, RECORD)],
    "a batch": lambda cipher: [value for _, value in cipher.encrypt_all(50 * [(KEY, RECORD)])],
}


def new_cipher(*, has_table_key, random_bytes=secrets.token_bytes):
    cipher, public = DiskCipher(), public_key(TABLE_SECRET)
    tables = {1: [public]} if has_table_key else {}
    cipher.set_keys([NODE_KEY], tables, {public: TABLE_SECRET}, random_bytes)
    return cipher


def with_its_memory(cipher):
    """Return a cipher that shares no state with this one. Keys of AES cannot be copied, and never change."""
    other = copy(cipher)
    for name, value in vars(cipher).items():
        if type(value).__name__ == "count":
            setattr(other, name, type(value)(int(repr(value)[6:-1])))
        elif name not in ("_node_keys", "_writers", "_readers", "_aes"):
            setattr(other, name, deepcopy(value))
    return other


@pytest.mark.parametrize("has_table_key", [False, True])
@pytest.mark.parametrize("way", WAYS)
def test_two_continuations_of_a_node_share_no_nonce(way, has_table_key):
    cipher = new_cipher(has_table_key=has_table_key)
    values = WAYS[way](cipher)
    for each in (with_its_memory(cipher), with_its_memory(cipher), cipher):
        values += WAYS[way](each) + WAYS[way](each)
    assert len(set(values)) == len(values)
    values = [cipher._unwrapped(KEY, each) for each in values]  # the table key's own nonces
    assert len(set(values)) == len(values)
    mark = TABLE_MARK if has_table_key and way != "a block" else NODE_MARK
    for value in values:
        assert value.startswith(mark)
        assert cipher.decrypt(KEY, value, False) == RECORD


def test_a_batch_draws_once_and_only_when_it_has_all_its_values():
    events = []
    cipher = new_cipher(has_table_key=True, random_bytes=lambda n: events.append(n) or n * b"\xff")
    events.clear()
    stored = cipher.encrypt_all(events.append("a value") or (KEY, RECORD) for _ in range(3))
    assert events == [*3 * ["a value"], 12, *3 * [12]]  # the last three wrap one value each
    assert len(set(stored)) == 3  # also from the highest draw


def test_two_continuations_of_a_command_share_no_nonce():
    key = TemporaryKey()
    values = [each.encrypt(RECORD) for each in (with_its_memory(key), with_its_memory(key))]
    assert values[0] != values[1]
    assert [key.decrypt(each) for each in values] == [RECORD, RECORD]
    with pytest.raises(OSError, match="damaged"):
        key.decrypt(values[0], b"another place")
