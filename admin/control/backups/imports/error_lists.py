"""The lists of imports' errors in the backup store, one JSON object a line, as DynamoDB sends them to CloudWatch.

    PREFIX/imports/ID/parts/FIRST-END   the errors with these numbers, from 0, while the import runs
    PREFIX/imports/ID/errors.jsonl      all of them, once it has read everything

A part is written before the row that counts its errors. Parts may overlap after a crash, but every admin gives an
error the same number. So no object ever gets another content, whoever writes it and however late.
"""

import logging
from collections.abc import Sequence
from contextlib import suppress

import msgspec

from admin.control.backups.store_prefix import StorePrefix
from datamodel.files.records import Fault
from runtime.objects.store import NoSuchBucket, NoSuchObject, StoreRefused

log = logging.getLogger(__name__)


def error_line(import_arn: str, bucket: str, key: str, fault: Fault, *, quotes: bool) -> bytes:
    """A line of a list. `line` is Quorate's own member, and is absent where no line is to blame.

    A message may quote a key or a value, so it is there only with `quotes`.
    """
    pointer = {"bucket": bucket, "key": key, "itemIndex": fault.item_index}
    if fault.line:
        pointer["line"] = fault.line
    messages = [fault.reason] if quotes else []
    error = {"itemS3Pointer": pointer, "importArn": import_arn, "errorMessages": messages}
    return msgspec.json.encode(error) + b"\n"


class ErrorLists:
    """Stores imports' error lists, if there is a store. Calls may be repeated, and may raise `StoreUnavailable`."""

    def __init__(self, prefix: StorePrefix) -> None:
        self._prefix = prefix

    async def add(self, import_id: str, first: int, lines: Sequence[bytes]) -> None:
        """Write the errors from number `first` on."""
        if lines and self._prefix.given is not None:
            key = f"{self._folder(import_id)}parts/{first:06d}-{first + len(lines):06d}"
            try:
                await self._prefix.store.put(key, b"".join(lines))
            except (NoSuchBucket, StoreRefused) as error:
                log.warning("errors of an import are not stored", extra={"reason": str(error)})

    async def join(self, import_id: str, count: int) -> str:
        """Make one object of the parts; returns its key, or "" if the store lacks some of the `count` errors."""
        if self._prefix.given is None:
            return ""
        store, folder = self._prefix.store, self._folder(import_id)
        key = f"{folder}errors.jsonl"
        lines: list[bytes] = []
        try:
            keys = [each.key async for each in store.objects(folder)]
            parts = [each for each in keys if each.startswith(f"{folder}parts/")]
            if key not in keys:
                for part in parts:
                    first = int(part.rpartition("/")[2].partition("-")[0])
                    if first <= len(lines):
                        lines += (await store.get(part)).splitlines(keepends=True)[
                            len(lines) - first :
                        ]
                if len(lines) < count:
                    return ""
                await store.put(key, b"".join(lines[:count]))
            with suppress(StoreRefused):  # the list is whole, even if the key may not delete
                await store.delete(parts)
        except (NoSuchBucket, NoSuchObject, StoreRefused):
            return ""
        return key

    async def delete(self, import_id: str) -> None:
        """Delete all that an import has in the store."""
        if self._prefix.given is not None:
            store, folder = self._prefix.store, self._folder(import_id)
            with suppress(NoSuchBucket, StoreRefused):
                await store.delete([each.key async for each in store.objects(folder)])

    def _folder(self, import_id: str) -> str:
        return f"{self._prefix.folder}/imports/{import_id}/"
