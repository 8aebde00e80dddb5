"""Which ranges a job writes at once, and what a restore stores of its progress."""

import random

import pytest

from admin.control.backups.key_ranges import KeyRange, Span, Written, next_range
from catalog.rows import PartitionRow, ReplicaRow
from runtime.archive.formats import ArchivedItem

ITEMS = [ArchivedItem(key, b"", n) for n, key in enumerate(sorted(
    bytes([first]) + rest for first in range(1, 20) for rest in (b"", b"\0", b"x")
))]  # fmt: skip


def on(nodes, group):
    return PartitionRow(group, 1, b"", b"", 1, tuple(map(ReplicaRow, range(3), nodes)))


def test_ranges_that_are_written_together_have_no_node_in_common():
    waiting = dict(
        enumerate([on("abc", 1), on("abc", 1), on("abc", 2), on("cde", 3), on("def", 4)])
    )
    begun, running = [], []
    while (number := next_range(waiting, running)) is not None:
        begun.append(number)
        running.append(waiting.pop(number))
    assert begun == [0, 4]
    assert next_range(waiting, running[1:]) == 1


def test_the_stored_form():
    args = {"after": "01", "spans_1": "04:0600:06:2:30,08:09::0:0"}
    written = Written.stored(args, 1, 10)
    assert written == (
        Span(b"", b"\1\0", b"\1", 1, 10),
        (Span(b"\4", b"\6\0", b"\6", 2, 30), Span(b"\10", b"\11")),
    )
    assert written.args() == args
    counted = Written.stored(args | {"left_out": "08:3"}, 1, 10, 2)
    assert [each.left_out for each in (counted.first, *counted.others)] == [2, 0, 3]
    assert counted.args() == args | {"left_out": "08:3"}
    gaps = [(b"\1\0", b"\2"), (b"\2", b"\4"), (b"\6\0", b"\10"), (b"\11", None)]
    assert written.missing([b"", b"\2", b"\4", b"\10"]) == gaps


def test_a_job_of_1_0_0rc1_goes_on_behind_its_last_key():
    assert Written.stored({}, 0, 0).missing([b""]) == [KeyRange(b"", None)]
    assert Written.stored({"after": "05"}, 3, 9).missing([b"", b"\4"]) == [(b"\5\0", None)]


def within(keys):
    return [item for item in ITEMS if keys.overlaps(item.key, item.key + b"\0")]


@pytest.mark.parametrize("seed", range(60))
def test_admins_of_both_releases_in_turns_count_every_item_once(seed):
    rng, args, counts, table = random.Random(seed), {}, (0, 0), set()
    for turns_left in reversed(range(6)):
        if turns_left and rng.random() < 0.4:  # as 1.0.0rc1 does it
            after = bytes.fromhex(args.get("after", ""))
            if page := [item for item in ITEMS if item.key > after][: rng.randrange(20)]:
                table |= {item.key for item in page}
                args = {**args, "after": page[-1].key.hex()}
                counts = counts[0] + len(page), counts[1] + sum(item.size for item in page)
            continue
        written = Written.stored(args, *counts)
        for keys in written.missing(sorted(item.key for item in rng.sample(ITEMS, 4))):
            at, page = keys.start, within(keys)[: rng.randrange(8) if turns_left else None]
            if page:
                table |= {item.key for item in page}
                written, at = written.plus(Span.of(at, page)), page[-1].key + b"\0"
            if page == within(keys) and keys.end is not None and at < keys.end:
                written = written.plus(Span(at, keys.end))
        args, counts = written.args(), written.first[3:5]
    assert table == {item.key for item in ITEMS}
    assert (counts, args["spans_1"]) == ((len(ITEMS), sum(item.size for item in ITEMS)), "")
