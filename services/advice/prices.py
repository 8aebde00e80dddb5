"""AWS's prices of one region on one day, and how a file of them is read."""

import datetime
import json
from importlib.resources import files
from typing import Annotated, Any, Final, TypeAlias

import msgspec

PRICES_BYTES_MAX: Final = 64 << 10

_Amount: TypeAlias = Annotated[float, msgspec.Meta(ge=0, le=1e12)]


class BadPrices(ValueError):
    """A price list cannot be used. The message names the cause."""


class _Part(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    pass


class Unsure(_Part, frozen=True):
    """A price that was not confirmed. Every figure that depends on it is marked."""

    unsure: _Amount


Price: TypeAlias = _Amount | Unsure


class ClassPrices(_Part, frozen=True):
    """The prices of one table class. Requests are on-demand request units; a GB has 2**30 bytes."""

    million_read_requests: Price
    million_write_requests: Price
    read_unit_hour: Price
    write_unit_hour: Price
    gb_month: Price


class ReservedPrices(_Part, frozen=True):
    """The prices of reserved capacity for one term: upfront and hourly."""

    hundred_read_units_upfront: Price
    hundred_read_units_hour: Price
    hundred_write_units_upfront: Price
    hundred_write_units_hour: Price


class PriceList(_Part, frozen=True):
    """A region's price list. A term of reserved capacity is None where the region does not offer it."""

    date: datetime.date
    region: Annotated[str, msgspec.Meta(pattern=r"^[a-z0-9-]{1,40}\Z")]
    currency: Annotated[str, msgspec.Meta(pattern=r"^[A-Z]{3}\Z")]
    standard: ClassPrices
    infrequent_access: ClassPrices
    reserved_1_year: ReservedPrices | None = None
    reserved_3_years: ReservedPrices | None = None


def amount(price: Price) -> float:
    """Return a price as a number, whether it is confirmed or not."""
    return price.unsure if isinstance(price, Unsure) else price


def shipped_text() -> str:
    """Return the text of the price list that ships with Quorate."""
    return files(__package__).joinpath("prices.json").read_text(encoding="utf-8")


def decode_prices(content: bytes) -> str:
    """The text of a file in UTF-8, UTF-16 or UTF-32. Raises `BadPrices`."""
    _check_size(len(content))
    try:
        return content.decode(json.detect_encoding(content))
    except UnicodeDecodeError as error:
        raise BadPrices(f"byte {error.start} is not {error.encoding.upper()}") from None


def read_prices(text: str) -> PriceList:
    """The list in a JSON text, which may begin with a byte order mark. Raises `BadPrices`."""
    _check_size(len(text))
    text = text.removeprefix("\ufeff")
    if not text.strip():
        raise BadPrices("it is empty")
    try:
        # As floats, integers of any length can be read, and are then refused as too large.
        document = json.loads(text, object_pairs_hook=_without_doubles, parse_int=float)
        return msgspec.convert(document, PriceList)
    except json.JSONDecodeError as error:
        place = f"line {error.lineno}, column {error.colno}"
        raise BadPrices(f"it is not JSON at {place}: {error.msg}") from None
    except RecursionError:
        raise BadPrices("it is nested too deeply") from None
    except UnicodeError:
        raise BadPrices("it has half of a surrogate pair") from None
    except msgspec.ValidationError as error:
        raise BadPrices(_printable(str(error))) from None


def _check_size(size: int) -> None:
    if size > PRICES_BYTES_MAX:
        raise BadPrices(f"it is larger than {PRICES_BYTES_MAX >> 10} KB")


def _without_doubles(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    members: dict[str, Any] = {}
    for name, value in pairs:
        if name in members:
            raise BadPrices(_printable(f"`{name}` is given twice"))
        members[name] = value
    return members


def _printable(message: str) -> str:
    return "".join(each if each.isprintable() else "?" for each in message[:300])
