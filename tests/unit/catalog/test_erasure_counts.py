"""The rules that judge an erasure's keys and prefixes."""

import pytest

from catalog.erasures.counts import Count, Match, amount_text, ends_inside_word


@pytest.mark.parametrize(
    ("prefix", "rest", "is_inside"),
    [
        ("tenant-1", "0#a", True),
        ("tenant-1", "#a", False),
        ("tenant-1", "", False),
        ("tenant-1#", "0", False),
        ("ten", "ant", True),
        ("tenant", "1", True),
        ("acme", "-corp#1", True),
        ("Acme", " Corp#1", True),
        ("v1", ".5#a", True),
        ("tenant-", "17#a", True),
        ("tenant-", "17", True),
        ("tenant_", "acme/a", True),
        ("tenant-17-", "order-1", False),
        ("tenant-17-", "1", False),
        ("acme-", "order-1", False),
        ("acme-", "#1", False),
        ("USER#ada#", "ORDER#1", False),
        ("a\x1fb", "c", True),
        ("mü", "ller#1", True),
        ("mu", "\u0308ller#1", True),
        ("東京", "都#1", True),
        ("東京", "、1", False),
        ("कि", "ताब", True),
        ("客-١", "٠#", True),
        ("👩", "\u200d🔬", True),
    ],
)
def test_a_prefix_must_end_between_words(prefix, rest, is_inside):
    assert ends_inside_word(prefix.encode(), (prefix + rest).encode()) is is_inside


@pytest.mark.parametrize(
    ("prefix", "rest", "is_inside"),
    [
        (b"tenant-1", b"0#\xff\x00", True),
        (b"tenant-1", b"\x00\xff", False),
        (b"t1", b"0", True),
        (b"\x01\xffab-1", b"0", True),
        (b"\x01\xffb-1", b"0", False),
        (b"m\xc3", b"\xbcller", True),
        (b"\x00\x9c\xc3", b"\xbc", False),
    ],
)
def test_binary_keys_have_words_where_they_are_text(prefix, rest, is_inside):
    assert ends_inside_word(prefix, prefix + rest, is_binary=True) is is_inside


def count_of(items, keys=(), prefixes=()):
    count = Count("S", [each.encode() for each in keys], [each.encode() for each in prefixes])
    for key in items:
        count.add(key.encode())
    count.table_items = len(items)
    return count


def refusals(count, is_repeated=False, **flags):
    flags = {"allows_broad_prefix": False, "allows_no_match": False} | flags
    return [each.partition(":")[0] for each in count.refusals(lambda *_: is_repeated, **flags)]


def test_an_item_counts_once_however_many_keys_and_prefixes_match_it():
    count = count_of(["a#1", "a#1", "a#2", "b#1"], ["a#1", "a#1"], ["a#", "a#1"])
    assert count.total == Match(3, 2)
    assert [each.items for each in (*count.keys, *count.prefixes)] == [2, 2, 3, 2]


def test_each_key_and_prefix_is_judged_alone_and_each_flag_lifts_only_its_rule():
    count = count_of(["a#1", "b#1", "bc#1", "d"], ["d", "e"], ["a#", "b", "f#"])
    unmatched = ["key 2 matches no item", "prefix 3 matches no item"]
    cut = "prefix 2 ends inside a word or number of 1 partition key"
    assert refusals(count) == [unmatched[0], cut, unmatched[1]]
    assert refusals(count, allows_broad_prefix=True) == unmatched
    assert refusals(count, allows_no_match=True) == refusals(count, is_repeated=True) == [cut]


def test_a_prefix_of_all_partition_keys_is_refused_unless_there_is_only_one():
    assert refusals(count_of(["T#1", "T#2"], [], ["T#"])) == ["the prefix matches the whole table"]
    assert refusals(count_of(["T#1", "T#1"], [], ["T#"])) == []
    assert refusals(count_of(["T#1", "T#2", "U"], [], ["T#"])) == []


@pytest.mark.parametrize(("prefix", "passes"), [("t-1#", True), ("t-1", False), ("t-", False)])
def test_a_prefix_without_items_must_end_with_a_separator(prefix, passes):
    assert (refusals(count_of(["x"], [], [prefix]), allows_no_match=True) == []) is passes


def test_the_amount_never_rounds_a_share_to_nothing():
    assert amount_text(7, 1, 140) == "7 items with 1 partition key, 5% of the table's 140"
    assert amount_text(1, 1, 1000).endswith(", 0.1% of the table's 1,000")
    assert amount_text(1, 1, 1001).endswith(", under 0.1% of the table's 1,001")
    assert amount_text(0, 0, 0) == "0 items with 0 partition keys, 0% of the table's 0"
