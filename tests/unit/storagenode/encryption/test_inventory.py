"""All that a storage node stores says whether it is encrypted, and is so."""

import ast
import asyncio
import inspect
import os
from unittest.mock import AsyncMock

import pytest

from datamodel.errors import Corruption
from runtime.access.secret_cipher import MasterKey
from runtime.process.privacy import IGNORE_FILE
from storagenode import crashes, data_directory
from storagenode.encryption.disk_keys import DiskKeys
from storagenode.encryption.engine import EncryptingEngine
from storagenode.encryption.inventory import FILES, KEY_KINDS, Protection
from storagenode.engines import engine
from storagenode.engines.hidden.heads import Heads
from storagenode.engines.opening import BLOBS
from tests.support.memory_engine import MemoryEngine

VALUE = b"MARKED-VALUE"


def test_every_kind_of_key_is_declared():
    kinds = {each for each in vars(engine).values() if isinstance(each, bytes)}
    assert kinds == KEY_KINDS.keys()


def test_the_kinds_that_quote_a_key_are_those_that_the_engine_hides():
    declared = sorted(kind for kind, stored in KEY_KINDS.items() if stored.quotes_key)
    assert b"".join(declared) == Heads([]).kinds


def names_in(module):
    """Yield the names that a module joins to a path, or stores a file under."""
    for node in ast.walk(ast.parse(inspect.getsource(module))):
        match node:
            case ast.BinOp(op=ast.Div(), right=name):
                pass
            case ast.Call(func=ast.Attribute(attr="_store" | "_store_checksummed"), args=[name, _]):
                pass
            case _:
                continue
        if isinstance(name, ast.Constant):
            yield name.value
        elif isinstance(name, ast.Name) and name.id in vars(module):
            yield vars(module)[name.id]


def test_every_entry_of_a_data_directory_is_declared():
    names = {*names_in(data_directory), *names_in(crashes), IGNORE_FILE}
    assert names - {BLOBS} == FILES.keys()  # that one lies in the engine's folder


@pytest.mark.parametrize("kind", KEY_KINDS)
def test_a_kind_of_key_is_stored_as_it_declares(kind):
    keys = DiskKeys(None, AsyncMock(), lambda: [MasterKey.from_text("key")], os.urandom)
    asyncio.run(keys.begin(is_empty=True))
    encrypting, key = EncryptingEngine(MemoryEngine(), keys.cipher), kind + bytes(16)
    protection = KEY_KINDS[kind].protection
    encrypting.write([(key, VALUE)])
    assert encrypting.get(key) == VALUE
    assert (VALUE in encrypting.stored.get(key)) == (
        protection in (Protection.PLAIN, Protection.BY_ENGINE)
    )

    encrypting.stored.write([(key, VALUE)])
    if protection is Protection.RECORD:
        with pytest.raises(Corruption):
            encrypting.get(key)
    else:
        assert encrypting.get(key) == VALUE
