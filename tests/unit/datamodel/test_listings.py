"""Pages of a listing that is read only in part, and wrong tokens."""

import pytest

from datamodel.listings import TOKEN_LENGTH_MAX, Listing, page_of

ENTRIES = {key: key.upper() for key in "caeg"}


@pytest.mark.parametrize(
    ("after", "limit", "descending", "read_to", "expected"),
    [
        (None, 9, False, "d", (["A", "C"], "d")),
        (None, 2, False, "c", (["A", "C"], "c")),
        (None, 1, False, "c", (["A"], "a")),
        ("c", 9, False, "d", ([], "d")),
        ("f", 9, True, "c", (["E", "C"], "c")),
        ("e", 2, True, None, (["C", "A"], None)),
    ],
)
def test_a_page_ends_where_the_reading_has_stopped(after, limit, descending, read_to, expected):
    assert page_of(ENTRIES, after, limit, descending=descending, read_to=read_to) == expected


def test_a_listing_takes_only_its_own_whole_tokens():
    listing, longest = Listing("one", LookupError), b"k" * (TOKEN_LENGTH_MAX * 3 // 4 - 4)
    token, foreign = listing.token_of(longest), Listing("other", LookupError).token_of(b"k")
    assert listing.key_in(token) == longest
    for wrong in ("", "é", token[:-4], foreign, listing.token_of(longest + b"k")):
        with pytest.raises(LookupError):
            listing.key_in(wrong)
