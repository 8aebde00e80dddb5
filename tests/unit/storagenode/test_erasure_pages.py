"""Which of a partition's items a sweep chooses to delete."""

from contextlib import closing
from dataclasses import replace
from types import SimpleNamespace

import pytest

from datamodel.items.erased_keys import ErasureRule, erased_keys
from datamodel.items.items import encode_item
from datamodel.items.key_encoding import KeySchema, encode_key, table_range
from datamodel.items.stored_items import pack_record
from proto.wire.erasure_messages import AskErasure
from storagenode.engines.engine import DATA
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.workers.erasures import pages
from storagenode.workers.erasures.pages import ErasurePages

TABLE_ID, SCHEMA, CUT_US = 300, KeySchema("pk", "S", "sk", "N"), 200
START, END = table_range(TABLE_ID)
RULE = ErasureRule(erased_keys("S", bytes(16), [{"S": "a"}], [{"S": "t1#"}]), 100, ((0, CUT_US),))
OWNERS, TIMES_US = ("a", "ab", "t1#x", "t1#y", "t10#x"), (CUT_US - 1, CUT_US, CUT_US + 1)


def item(owner, at_us):
    return {"pk": {"S": owner}, "sk": {"N": str(at_us)}}


def key(owner, at_us):
    return encode_key(TABLE_ID, SCHEMA, item(owner, at_us))


def swept(path, rule):
    """Return the keys that all pages choose, and their count of later items."""
    replica = SimpleNamespace(end=END, feed=SimpleNamespace(rules=None))
    chosen, later, start = [], 0, START
    with closing(LevelEngine(path)) as engine:
        for owner in OWNERS:
            for at_us in TIMES_US:
                record = pack_record(encode_item(item(owner, at_us)), 10, at_us, 1)
                engine.write([(DATA + key(owner, at_us), record)])
        reader = ErasurePages(engine, None, None, None, None, None, lambda: 0.0)
        while start < END:
            found = reader._read(replica, AskErasure(0, 1, start, "pk", [rule], deletes=True))
            assert found.upto > start
            chosen, later, start = [*chosen, *found.erased], later + found.later[0], found.upto
    return chosen, later


@pytest.mark.parametrize("page_records", [2, 3, 300])
def test_all_items_up_to_the_cut_go_and_no_later_one_or_neighbour(
    tmp_path, monkeypatch, page_records
):
    monkeypatch.setattr(pages, "PAGE_RECORDS", page_records)
    erased = [key(owner, at_us) for owner in ("a", "t1#x", "t1#y") for at_us in TIMES_US[:2]]
    assert swept(tmp_path, RULE) == (sorted(erased), 3)


def test_a_further_cut_holds_only_in_the_ranges_that_have_gone_back(tmp_path):
    last = key("a", CUT_US + 1)
    rule = replace(RULE, set_back=((last, last + b"\0"),), further_cut_us=CUT_US + 1)
    chosen, later = swept(tmp_path, rule)
    assert (last in chosen, later) == (True, 2)
