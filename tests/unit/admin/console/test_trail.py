"""Reading the audit trail's files backwards."""

import asyncio
import json

import pytest

from admin.control.console import trail
from admin.control.console.trail import TrailReader, TrailRequest
from datamodel.errors import ValidationError


def lines(numbers):
    events = ({"eventTime": "t", "eventName": str(n), "readOnly": n % 2 == 0} for n in numbers)
    return "".join(json.dumps(event) + "\n" for event in events)


def search(path, **request):
    found = asyncio.run(TrailReader(None, path, float, bool).search(TrailRequest(**request)))
    return [int(json.loads(bytes(each))["eventName"]) for each in found["events"]], found["next"]


def test_pages_have_each_event_once_over_rotations_and_damage(tmp_path, monkeypatch):
    monkeypatch.setattr(trail, "PIECE_BYTES", 700)
    path, older = tmp_path / "audit", tmp_path / "audit.1"
    older.write_text(lines(range(40)) + "x" * 2000 + "\n" + lines(range(40, 70)))
    path.write_text(lines(range(70, 130)) + '{"eventTime": "half')
    found, before = search(path)
    older.rename(tmp_path / "audit.2")
    path.rename(older)
    path.write_text(lines([999]))
    while before:
        more, before = search(path, before=before)
        found += more
    assert found == list(range(129, -1, -1))


def test_a_search_ends_at_its_limit_and_goes_on(tmp_path, monkeypatch):
    monkeypatch.setattr(trail, "SEARCHED_BYTES_MAX", 3000)
    path = tmp_path / "audit"
    path.write_text(lines(range(100)))
    found, before = search(path, contains='NAME": "1', only_changes=True)
    assert found == []
    assert search(path, contains='NAME": "1', only_changes=True, before=before) == (
        [19, 17, 15, 13, 11, 1],
        "",
    )
    with pytest.raises(ValidationError):
        search(path, before="../other")
