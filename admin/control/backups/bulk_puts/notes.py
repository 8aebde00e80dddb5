"""The state of a running bulk put that is too large for its row. It is kept in the cluster's backup store.

    PREFIX/bulk-puts/OPERATION/listing-RUN       the input objects, as they were at the start
    PREFIX/bulk-puts/OPERATION/note-NUMBER-RUN   lines of the reports and of the manifest

A *run* is one admin's period of owning the job. Runs are numbered upwards and write only keys of their own. The row
says how many notes count, and a run goes on from there. So of several notes with one number, the last run's counts.
"""

import asyncio
from collections.abc import AsyncIterator
from typing import TypeVar

import msgspec

from admin.control.backups.bucket_failures import own_store
from admin.control.backups.store_prefix import StorePrefix
from runtime.archive.formats import Damaged, decode_document, encode_document
from runtime.objects.store import (
    Listed,
    NoSuchObject,
)

T = TypeVar("T")


class Note(msgspec.Struct):
    """What happened between two checkpoints.

    Attributes:
        reports: Lines, by output type.
        manifest: Lines of the objects that ended.
    """

    reports: dict[str, bytes]
    manifest: bytes


class NotesLost(Exception):
    """The store no longer has a note as it was written."""


class Notes:
    """The stored notes of one bulk put. Reads raise `NotesLost`; every call may raise `StoreUnavailable`."""

    def __init__(self, prefix: StorePrefix, operation_id: str) -> None:
        self._store = prefix.store
        self._folder = f"{_root(prefix)}{operation_id}/"

    async def write_listing(self, run: int, objects: list[Listed]) -> None:
        """Store the list of input objects."""
        await self._put(f"listing-{run:020d}", objects)

    async def listing(self, run: int) -> list[Listed]:
        """The input objects, as that run listed them."""
        return await self._get(f"{self._folder}listing-{run:020d}", list[Listed])

    async def write(self, number: int, run: int, note: Note) -> None:
        """Store a note. It takes effect once the row counts it."""
        await self._put(f"note-{number:010d}-{run:020d}", note)

    async def read(self, count: int) -> AsyncIterator[Note]:
        """The first `count` notes, in order."""
        prefix = f"{self._folder}note-"
        with own_store():
            keys = {
                int(each.key.removeprefix(prefix).partition("-")[0]): each.key
                async for each in self._store.objects(prefix)
            }
        for number in range(count):
            yield await self._get(keys.get(number, f"{prefix}{number:010d}"), Note)

    async def delete(self) -> None:
        """Delete the bulk put's listings and notes."""
        with own_store():
            await self._store.delete([each.key async for each in self._store.objects(self._folder)])

    async def _put(self, name: str, value: object) -> None:
        data = await asyncio.to_thread(encode_document, value)
        with own_store():
            await self._store.put(self._folder + name, data)

    async def _get(self, key: str, kind: type[T]) -> T:
        with own_store():
            try:
                return await asyncio.to_thread(
                    decode_document, await self._store.get(key), kind, key
                )
            except (NoSuchObject, Damaged) as error:
                raise NotesLost(str(error)) from error


def _root(prefix: StorePrefix) -> str:
    return f"{prefix.folder}/bulk-puts/"


async def noted_operations(prefix: StorePrefix) -> list[str]:
    """The ids of the bulk puts that have notes. Raises `StoreUnavailable`."""
    with own_store():
        return await prefix.store.folders(_root(prefix))
