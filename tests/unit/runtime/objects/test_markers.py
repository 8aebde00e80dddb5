"""A store that loses its marker before or during a call."""

import asyncio

import pytest

from runtime.objects.markers import GuardedStore, Sightings, WrongStore
from runtime.objects.memory import MemoryStore


class Vanishing(MemoryStore):
    """Becomes an empty mount point once it has been asked for its marker `looks_left` times."""

    def __init__(self, looks_left):
        super().__init__()
        self.content = {"marker": b"", "a/b": b"1"}
        self.looks_left, self.looks = looks_left, 0
        self._unmount_if_due()

    async def objects(self, prefix, after=""):
        async for listed in super().objects(prefix, after):
            yield listed
        self.looks += prefix == "marker"
        self._unmount_if_due()

    def _unmount_if_due(self):
        if self.looks == self.looks_left and "marker" in self.content:
            self.content = {}


def guarded(store, sightings):
    async def guard(*, is_write=False, afresh=False):
        del is_write
        if not await sightings.shows(store, "marker", afresh=afresh):
            raise WrongStore("no marker")

    return GuardedStore(store, guard)


async def listed(chunks):
    return [each async for each in chunks]


async def one_chunk():
    yield b"2"


CALLS = {
    "put": lambda store: store.put("a/c", b"2"),
    "upload": lambda store: store.upload("a/c", one_chunk()),
    "get": lambda store: store.get("a/b"),
    "read": lambda store: listed(store.read("a/b")),
    "objects": lambda store: listed(store.objects("a/")),
    "folders": lambda store: store.folders(""),
    "delete": lambda store: store.delete(["a/b"]),
}


@pytest.mark.parametrize("call", CALLS)
def test_no_call_ends_well_on_a_store_that_vanishes_before_or_during_it(call):
    asyncio.run(CALLS[call](guarded(Vanishing(99), Sightings(lambda: 0.0, 0.0))))
    before, during = Vanishing(0), Vanishing(1)
    for store in (before, during):
        with pytest.raises(WrongStore):
            asyncio.run(CALLS[call](guarded(store, Sightings(lambda: 0.0, 0.0))))
    assert before.content == {}


def test_a_sighting_spares_looks_for_its_time_but_never_vouches_for_an_absence():
    now_s, store = [0.0], Vanishing(99)
    trusting = guarded(store, Sightings(lambda: now_s[0], 1.0))
    for now_s[0], looks in ((0.0, 1), (0.9, 1), (1.0, 2)):
        asyncio.run(trusting.put("a/c", b"2"))
        assert store.looks == looks
    store.content = {}
    for call in ("get", "read", "objects", "folders"):
        store.content = {"marker": b""}
        asyncio.run(trusting.folders(""))
        store.content = {}
        with pytest.raises(WrongStore):
            asyncio.run(CALLS[call](trusting))
