"""Lists a bucket in the order of keys, whatever the service and the library make of that.

`obstore` lists whole folders only, and shows the marker `a/` of a folder as an empty object `a`. SeaweedFS lists as
a tree is walked, so `a/1` comes before `a-1`, and a listing after `a-1` leaves `a/1` out. Both orders agree on the
objects directly in one folder. So those are streamed, and a folder that has folders is sorted here.

The end of the library's listing proves nothing: it never reads `IsTruncated`, and takes any XML without a
continuation token for a last page, even an error with status 200. So `_listing` asks again until an answer repeats
the last key and adds none. Where there is no key to repeat, it takes two empty answers.
"""

import re
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, suppress
from typing import TYPE_CHECKING, Final

from runtime.objects.keys import check_key
from runtime.objects.store import Listed, StoreRefused, StoreUnavailable

if TYPE_CHECKING:
    from obstore import ObjectMeta, PutResult
    from obstore.store import S3Store as Client

PAGE_OBJECTS: Final = 1000

_LAST_CHARACTER: Final = "\U0010ffff"
_BELOW_SLASH: Final = re.compile("[\x00-/]")


def etag_of(found: "ObjectMeta | PutResult") -> str:
    """Return an object's ETag without its quotes."""
    return (found["e_tag"] or "").strip('"')


async def exists(client: "Client", key: str) -> bool:
    """Whether there is such an object. Only this request tells an empty object from a folder on every service."""
    try:
        await client.head_async(key)
    except FileNotFoundError:
        return False
    return True


async def has_keys(client: "Client", folder: str) -> bool:
    """Whether a key begins with `folder`. SeaweedFS goes on naming a folder for a while after its last delete."""
    async with aclosing(_listing(client, folder, None, page_objects=1)) as listing:
        return await anext(listing, None) is not None


async def level(client: "Client", folder: str, prefix: str) -> dict[str, Listed | None]:
    """Return what lies directly in a folder, at least all that begins with `prefix`.

    A folder's key ends in `/`, and has None. The library cannot go on with such a listing from a key, so its end is
    confirmed by a listing of all keys, which skips the rest of a folder after a page of it.
    """
    given = await client.list_with_delimiter_async(folder or None)
    found: dict[str, Listed | None] = {each["path"]: _listed(each) for each in given["objects"]}
    found |= dict.fromkeys(f"{path}/" for path in given["common_prefixes"])
    del given
    keys = sorted(key for key in found if key.startswith(folder) and key != folder)
    if keys and keys[-1].removesuffix("/") > prefix + _LAST_CHARACTER:
        return found
    offset = _behind(keys[-2]) if len(keys) > 1 else None
    while True:
        key, count = "", 0
        async with aclosing(_listing(client, folder, offset, PAGE_OBJECTS)) as listing:
            async for each in listing:
                if not each["path"].startswith(folder):
                    continue  # the folder's own marker
                name, slash, _ = each["path"][len(folder) :].partition("/")
                key, count = folder + name + slash, count + 1 if key == folder + name + slash else 0
                found.setdefault(key, None if slash else _listed(each))
                if count == PAGE_OBJECTS and _behind(key) != offset:
                    offset = _behind(key)
                    break
            else:
                return found


def _behind(key: str) -> str:
    """Return the offset that leaves out an object, or a folder with all in it."""
    return key + _LAST_CHARACTER if key.endswith("/") else key


def _listed(found: "ObjectMeta") -> Listed:
    return Listed(found["path"], found["size"], etag_of(found))


async def _listing(
    client: "Client", folder: str, offset: str | None, page_objects: int
) -> AsyncGenerator["ObjectMeta", None]:
    """Yield all below a folder from an offset on, in the service's order. A key may come again.

    Raises:
        StoreUnavailable: The service's answers do not show where the listing ends.
    """
    first: ObjectMeta | None = None
    end: str | None = None  # the last key of the answer before
    asked = set()
    while (offset, end) not in asked:
        asked.add((offset, end))
        before_last = last = filled = earlier_filled = ""
        async for page in client.list(folder or None, offset=offset, chunk_size=page_objects):
            for found in page:
                # After the marker `a/`, which is shown as `a`, the keys that begin with `a` rightly come again.
                if end and found == first and not found["path"].startswith(offset or ""):
                    raise StoreUnavailable(
                        f"the S3 service lists {folder!r} from its start each time: it lacks ListObjectsV2"
                    )
                first, before_last, last = first or found, last, found["path"]
                earlier_filled, filled = filled or earlier_filled, last if found["size"] else ""
                if last != end:
                    yield found
        if end and not last and end != offset and await exists(client, end):
            raise _cut_short(folder)
        if end is not None and last in (end, ""):
            return
        # An empty object is the last choice, since it may be a marker.
        offset, end = earlier_filled or filled or before_last or last or offset, last
    raise StoreUnavailable(f"the S3 service's listing of {folder!r} goes round in a circle")


async def walk(
    client: "Client", folder: str, prefix: str, after: str, closed: str | None
) -> AsyncIterator[Listed]:
    """List the objects in `folder` that begin with `prefix` and are above `after`; raises what the library raises.

    Args:
        client: The bucket's client.
        folder: Empty, or ending in `/`.
        prefix: Begins with `folder`, and has no further `/`.
        after: Any text.
        closed: A folder that is left out.
    """
    if after > prefix and not after.startswith(prefix):
        return
    offset = _offset(folder, max(prefix, after))
    async with aclosing(_listing(client, folder, offset, PAGE_OBJECTS)) as listing:
        async for found in listing:
            if not found["path"].startswith(folder):
                continue  # the folder's own marker
            name, slash, _ = found["path"][len(folder) :].partition("/")
            key = folder + name
            if key > prefix and not key.startswith(prefix):
                return
            if slash:
                async for listed in _walk_sorted(
                    client, folder, prefix, after, closed, found["path"]
                ):
                    yield listed
                return
            if (
                key.startswith(prefix)
                and key > after
                and (found["size"] or await exists(client, key))
            ):
                after = key
                yield _listed(found)


async def _walk_sorted(
    client: "Client", folder: str, prefix: str, after: str, closed: str | None, seen: str
) -> AsyncIterator[Listed]:
    """List objects as `walk` does, but sort all names directly in the folder in memory.

    `seen` is a key that a listing of the folder has just shown. While that exists, the folder cannot be empty.
    """
    found = await level(client, folder, prefix)
    if not found and await exists(client, seen):
        raise _cut_short(folder)
    for key in sorted(
        key for key in found if key.startswith(prefix) and key not in (folder, closed)
    ):
        if (listed := found[key]) is None:
            seems_empty = key > after
            async for below in walk(client, key, key, after, closed):
                seems_empty = False
                yield below
            if seems_empty and not await has_keys(client, folder) and await exists(client, seen):
                raise _cut_short(folder)
        elif key > after and (listed.size_bytes or await exists(client, key)):
            yield listed


def _cut_short(folder: str) -> StoreUnavailable:
    return StoreUnavailable(f"the S3 service has cut a listing of {folder!r} short")


def _offset(folder: str, first: str) -> str | None:
    """Return a key in `folder` that comes shortly before `first` in both orders, or None to begin at the start."""
    name = _BELOW_SLASH.split(first[len(folder) :], maxsplit=1)[0]
    if not name:
        return None
    lower = chr(min(ord(name[-1]) - 1, ord("~")))
    offset = folder + name[:-1] + ("." if lower == "/" else lower) + "~"
    with suppress(StoreRefused):
        check_key(offset)
        return offset
    return None
