import pytest

from services.advice.prices import BadPrices, Unsure, decode_prices, read_prices, shipped_text

TEXT = shipped_text()


def test_the_list_that_ships():
    prices = read_prices(TEXT)
    assert (str(prices.date), prices.region, prices.currency) == ("2026-10-28", "us-east-1", "USD")
    assert prices.standard.write_unit_hour == 0.00065
    assert prices.infrequent_access.write_unit_hour == Unsure(0.00081)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_files_of_other_editors(encoding):
    content = TEXT.replace("\n", "\r\n").encode(encoding)
    assert read_prices(decode_prices(content)) == read_prices(TEXT)


@pytest.mark.parametrize(
    ("old", "new", "cause"),
    [
        ("0.625", "0,625", "not JSON at line 7"),
        ("0.625", '"0.625"', "standard.million_write_requests"),
        ("0.625", "-1", "standard.million_write_requests"),
        ("0.625", "NaN", "standard.million_write_requests"),
        ("0.625", "true", "standard.million_write_requests"),
        pytest.param("0.625", "9" * 5000, "standard.million_write_requests", id="huge"),
        ('"unsure": 150', '"unsure": null', "hundred_write_units_upfront.unsure"),
        ("2026-10-28", "2026-02-30", r"\$.date"),
        ("USD", "usd", r"\$.currency"),
        ("us-east-1", r"us\n", r"\$.region"),
        ("us-east-1", r"\ud800", r"\$.region|surrogate"),
        ('"date"', r'"\ud800"', "surrogate|unknown"),
        ('"date"', r'"\u001b[2J"', r"unknown field `\?\[2J`"),
        ('"region"', '"date"', "`date` is given twice"),
        ('"currency": "USD",', "", "missing required field `currency`"),
    ],
)
def test_a_wrong_member_is_named(old, new, cause):
    with pytest.raises(BadPrices, match=cause):
        read_prices(TEXT.replace(old, new))


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"\xef\xbb\xbf\r\n", "empty"),
        (b"[]", "Expected `object`"),
        (b'{"\xe9"}', "byte 2 is not UTF-8"),
        (b"[" * 60_000, "nested too deeply"),
        (b" " * 70_000, "larger than 64 KB"),
    ],
    ids=range(5),
)
def test_what_is_no_list_at_all(content, cause):
    with pytest.raises(BadPrices, match=cause):
        read_prices(decode_prices(content))
