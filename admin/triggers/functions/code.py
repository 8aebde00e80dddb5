"""Accepts or refuses a function's code."""

import asyncio
import io
import zlib
from hashlib import sha256
from typing import Final
from zipfile import ZIP_DEFLATED, ZIP_STORED, BadZipFile, ZipFile

from admin.triggers.aws import endpoint_of
from admin.triggers.context import TriggerContext, TriggerError
from admin.triggers.functions.remote import allowed_url
from admin.triggers.functions.runtimes import command_for
from admin.triggers.sandbox.archives import EntryOutsideFolder, path_of
from catalog.triggers.rows import Code, FunctionRow
from runtime.objects.store import Bucket, StoreError
from runtime.triggers.calls import PrepareCode
from runtime.triggers.store import digest_of
from services.triggers.functions import REMOTE_ARN, UNPACKED_BYTES_MAX

ZIP_BYTES_MAX: Final = 50 << 20
"""The largest zip file that is read from a bucket.

It is AWS's limit for a direct upload; the admin holds the whole file in memory.
"""
FILES_MAX: Final = 100_000
"""The most entries of a zip file. The limit on bytes alone would let empty files use up a disk's inodes."""


async def prepare_code(context: TriggerContext, request: PrepareCode) -> Code:
    """Check a function's or layer's code, and store a zip file. Raises `TriggerError` or `HistoryUnavailable`."""
    if request.uri:
        if REMOTE_ARN.fullmatch(request.uri):
            endpoint_of(context, "lambda")
        else:
            allowed_url(request.uri, context.options.hosts)
        return Code(sha256(request.uri.encode()).hexdigest(), request.uri)
    if request.runtime:
        command_for(context.options, request.runtime)
    data = request.zip_file or await _download(context, request.bucket, request.key)
    unpacked_size = await asyncio.to_thread(_check_zip, data)
    digest = await asyncio.to_thread(digest_of, data)
    code = Code(digest, zip_id=context.new_id(), size=len(data), unpacked_size=unpacked_size)
    await context.store.put_zip(code.zip_id, data)
    return code


async def load_zips(context: TriggerContext, row: FunctionRow) -> tuple[bytes, list[bytes]]:
    """Return a function's zip file, and those of its layers in order.

    Raises `TriggerError` or `HistoryUnavailable`.
    """

    async def whole(code: Code, subject: str) -> bytes:
        data = await context.store.zip_file(code.zip_id)
        if await asyncio.to_thread(digest_of, data) != code.sha256:
            raise TriggerError(f"{subject} is not whole: upload it again")
        return data

    function = await whole(row.code, "The function's zip file")
    return function, [await whole(each.code, f"The zip file of {each.arn}") for each in row.layers]


async def _download(context: TriggerContext, bucket: str, key: str) -> bytes:
    if context.platform.buckets is None:
        raise TriggerError("The cluster cannot reach buckets: start its admins with --buckets")
    data = bytearray()
    try:
        async for chunk in context.platform.buckets.open(Bucket(bucket)).read(key):
            data += chunk
            if len(data) > ZIP_BYTES_MAX:
                raise TriggerError(f"Zipped size must be smaller than {ZIP_BYTES_MAX} bytes")
    except StoreError as error:
        raise TriggerError(f"Error occurred while GetObject. {error}") from None
    return bytes(data)


def _check_zip(data: bytes) -> int:
    """Return the bytes of a zip file's content. Raises `TriggerError` unless it can be unpacked."""
    try:
        with ZipFile(io.BytesIO(data)) as archive:
            entries = archive.infolist()
            size = sum(each.file_size for each in entries)
            if len(entries) > FILES_MAX or size > UNPACKED_BYTES_MAX:
                raise TriggerError(
                    f"Unzipped size must be smaller than {UNPACKED_BYTES_MAX} bytes, in {FILES_MAX} files"
                )
            if not list(map(path_of, entries)):
                raise TriggerError("Uploaded file must be a non-empty zip")
            if (
                any(each.compress_type not in (ZIP_STORED, ZIP_DEFLATED) for each in entries)
                or archive.testzip()
            ):
                raise BadZipFile
    except EntryOutsideFolder as error:
        raise TriggerError(str(error)) from None
    except (BadZipFile, zlib.error, EOFError, RuntimeError, ValueError, OverflowError):
        raise TriggerError(
            "Could not unzip uploaded file. Please check your file, then try to upload again."
        ) from None
    return size
