"""What exports, imports and bulk puts share: rules for key prefixes, and the life and listing of records."""

import re
from collections.abc import Iterable
from typing import Final

from catalog.backups.wording import invalid_request
from catalog.tables.table_descriptions import MS_PER_DAY
from datamodel.listings import if_more, page_of

RECORD_LIFE_MS: Final = 90 * MS_PER_DAY
"""How long after its end an export, an import or a bulk put can be described. Its objects stay."""
RECORDS_MAX: Final = 50_000
"""Maximum records kept of each kind, since every router holds them in memory. The oldest expire early."""
RECORDS_BYTES_MAX: Final = 64 << 20
"""Maximum bytes of JSON of the records kept of each kind. One record can have 100 KB."""
PAGE_DEFAULT: Final = 10
PREFIX_LENGTH_MIN: Final = 3

_match_token = re.compile(r"([0-9]{14})00([0-9a-f]{8})0{8}").fullmatch


def check_prefix(member: str, prefix: str | None, size_bytes_max: int) -> None:
    """Check a prefix that objects are to be written under. An empty one counts as absent.

    Raises:
        ValidationError: It is too short, or leaves no space for the rest of a key.
    """
    if prefix and (len(prefix) < PREFIX_LENGTH_MIN or len(prefix.encode()) > size_bytes_max):
        raise invalid_request(
            f"{member} must have at least {PREFIX_LENGTH_MIN} characters and at most {size_bytes_max} bytes"
        )


def newest_first(
    ids: Iterable[str], next_token: str | None, limit: int | None
) -> tuple[list[str], dict[str, str]]:
    """One page of ids, and the member `NextToken` if more follow.

    Raises:
        ValidationError: The token is not one that this function gave out.
    """
    after = None
    if next_token is not None:
        match = _match_token(next_token)
        if match is None:
            raise invalid_request("Invalid NextToken")
        after = f"{match[1]}-{match[2]}"
    page, last = page_of(
        {each: each for each in ids}, after, limit or PAGE_DEFAULT, descending=True
    )
    # The model wants a multiple of 16 hexadecimal digits.
    return page, if_more("NextToken", last and last.replace("-", "00") + "0" * 8)
