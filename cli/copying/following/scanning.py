"""Loads a table by a strong, parallel scan that takes no more than a set number of read units a second."""

import math
from concurrent.futures import ThreadPoolExecutor, as_completed
from typing import Any, Final

import msgspec

from cli.copying.endpoints import Endpoint
from cli.copying.following.applying import READ_UNIT_BYTES, Applier
from cli.copying.following.state import Key, Segment, State
from cli.copying.writing import Pace, batches, put_request

PAGE_ITEMS_MAX: Final = 2000
"""The most items in a page. A position moves by pages, so this bounds what a crash repeats in each segment."""


class _Page(msgspec.Struct, rename="pascal"):
    items: list[msgspec.Raw] = []
    last_evaluated_key: Key | None = None
    consumed_capacity: dict[str, Any] | None = None


class ScanLoad:
    """A scan from stored positions. It may read an item in any of its states, as the replay corrects them all."""

    def __init__(self, source: Endpoint, state: State, read_units: int, applier: Applier) -> None:
        self._source = source
        self._name = state.source.name
        self._applier = applier
        self._pace = Pace(read_units, source.timing.monotonic_s, source)
        # The first pages of all segments are read at once, and should take a second's units together.
        self._page_units = max(read_units // len(state.segments), 1)
        self._loaded_before = state.progress.loaded
        # Each segment's thread replaces only its own entry: the position, and the items written in this run.
        self._segments = [(each, 0) for each in state.segments]

    def position(self) -> tuple[dict[str, Any], int]:
        """Return the fields of `State` that say how far the load is, and the number of items written."""
        segments = list(self._segments)
        loaded = self._loaded_before + sum(count for _, count in segments)
        return {"segments": [segment for segment, _ in segments]}, loaded

    def run(self) -> None:
        """Return when all items are written. Raises as `Applier` does, and then sets the source's `stop`."""
        with ThreadPoolExecutor(len(self._segments)) as pool:
            scans = [pool.submit(self._scan, number) for number in range(len(self._segments))]
            try:
                for each in as_completed(scans):
                    each.result()
            except BaseException:
                self._source.stop.set()
                raise

    def _scan(self, number: int) -> None:
        segment, count = self._segments[number]
        request: dict[str, Any] = {
            "TableName": self._name,
            "ConsistentRead": True,
            "ReturnConsumedCapacity": "TOTAL",
            "Limit": min(self._page_units, PAGE_ITEMS_MAX),  # until the items' size is known
        }
        if len(self._segments) > 1:
            request |= {"Segment": number, "TotalSegments": len(self._segments)}
        units = 0.0
        while not segment.is_done:
            if segment.after:
                request["ExclusiveStartKey"] = segment.after
            expected = units
            self._pace.take(expected)
            page: _Page = self._source.call("Scan", request, _Page)
            units = _units_of(page)
            self._pace.charge(units - expected)
            for batch in batches(put_request(bytes(item)) for item in page.items):
                self._applier.write(batch)
            segment = Segment(page.last_evaluated_key, is_done=not page.last_evaluated_key)
            count += len(page.items)
            self._segments[number] = segment, count
            # Units are rounded up, so a page of one small item says little. Its size says more.
            taken = min(units, sum(map(len, page.items)) / READ_UNIT_BYTES or units)
            fitting = int(len(page.items) * self._page_units / taken)
            request["Limit"] = min(max(fitting, 1), PAGE_ITEMS_MAX)


def _units_of(page: _Page) -> float:
    """Return the read units that a page took. Where the source does not say, the size of the JSON is a bound."""
    told = (page.consumed_capacity or {}).get("CapacityUnits")
    return float(told or max(math.ceil(sum(map(len, page.items)) / READ_UNIT_BYTES), 1))
