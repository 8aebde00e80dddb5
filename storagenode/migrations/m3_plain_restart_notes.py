"""Encrypts the notes of restarts (`groups.restarts`) that 0.8.0 wrote plain, also on a disk with a node key.

A note can hold items, so its plain form must leave the engine's files too. That waits for compactions, and is the
one part of a migration that goes on while the node serves. A marker says that it is still due.
"""

from collections.abc import Awaitable, Callable
from contextlib import closing
from typing import Final

from storagenode.encryption.cipher import NODE_MARK
from storagenode.encryption.engine import EncryptingEngine
from storagenode.groups.restarts import NOTES

PURGE_IS_DUE: Final = NOTES[1]
"""The marker's key, just behind the notes. It has no value."""


def encrypt_restart_notes(
    engine: EncryptingEngine, spawn: Callable[[Awaitable[None]], object]
) -> None:
    """Write plain notes again under the node key, and begin to purge the old values."""
    if not engine.cipher.node_head:
        return
    with closing(engine.stored.iterate(*NOTES)) as notes:
        plain = [(key, note) for key, note in notes if not note.startswith(NODE_MARK)]
    if plain:
        engine.write([*plain, (PURGE_IS_DUE, b"")], sync=True)
    if engine.get(PURGE_IS_DUE) is not None:
        spawn(_purge(engine))


async def _purge(engine: EncryptingEngine) -> None:
    await engine.purge(*NOTES)
    engine.write([(PURGE_IS_DUE, None)])
