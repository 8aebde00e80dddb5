"""Reads files of credentials as people type and save them. No message of this module repeats a value."""

import configparser
import json
import re
from typing import Final

_QUOTED: Final = re.compile(r"""(?:"(.*?)"|'(.*?)'|\u201c(.*?)\u201d)(?:\s+[#;].*)?""")
_COMMENT: Final = re.compile(r"\s+[#;].*")
_KEY_ID: Final = "aws_access_key_id"
_SECRET: Final = "aws_secret_access_key"
_TOKEN: Final = "aws_session_token"


def decode_text(content: bytes) -> str:
    """Return a text file's content with Unix line ends. Raises `ValueError`."""
    try:
        return re.sub(r"\r\n?", "\n", content.decode(json.detect_encoding(content)))
    except UnicodeError:
        raise ValueError("not a text file in UTF-8") from None


def plain_value(written: str, *, is_password: bool = False) -> str:
    """Return a value without the quotes around it and the comment after it. Raises `ValueError`.

    A password may contain any character, so without a pair of quotes it stays as it is written.
    """
    if quoted := _QUOTED.fullmatch(written):
        return quoted[1] or quoted[2] or quoted[3] or ""
    if is_password:
        return written
    if written.startswith(('"', "'", "\u201c")):
        raise ValueError("the value begins with a quote, but does not end with one")
    return _COMMENT.sub("", written)


def parse_profile(content: bytes, profile: str) -> tuple[str, str, str | None]:
    """Return the key id, the secret and the session token of a profile in an AWS shared credentials file.

    Raises:
        ValueError: The file is malformed or lacks the key. The message names the line, if one is to blame.
    """
    # configparser would append an indented line to the value above it.
    lines = [
        re.sub(r"^\s+(?=\[|aws_)", "", line, flags=re.IGNORECASE)
        for line in decode_text(content).split("\n")
    ]
    expected = f"expected [{profile}] with {_KEY_ID} and {_SECRET}"
    parser = configparser.ConfigParser(interpolation=None)
    try:
        parser.read_file(lines)
    except (configparser.DuplicateSectionError, configparser.DuplicateOptionError) as error:
        raise ValueError(f"line {error.lineno}: an earlier line has the same name") from None
    except configparser.MissingSectionHeaderError as error:
        raise ValueError(f"line {error.lineno}: {expected}") from None
    except configparser.ParsingError as error:
        raise ValueError(f"line {error.errors[0][0]}: expected NAME = VALUE") from None
    if profile not in parser:
        raise ValueError(expected)
    key_id, secret, token = (
        _value_of(name, parser[profile].get(name, ""), lines) for name in (_KEY_ID, _SECRET, _TOKEN)
    )
    if not (key_id and secret):
        raise ValueError(expected)
    return key_id, secret, token or None


def _value_of(name: str, written: str, lines: list[str]) -> str:
    try:
        if "\n" in written:
            raise ValueError("the value goes on in the next line")
        value = plain_value(written)
        if name != _SECRET and not re.fullmatch(r"[!#-&(-~]*", value):  # it goes into a header
            raise ValueError("the value has a blank, a quote or a foreign character")
    except ValueError as error:
        # configparser keeps no line numbers.
        number = next(
            number
            for number, line in enumerate(lines, 1)
            if line.lower().startswith(name) and line.rstrip().endswith(written.split("\n")[0])
        )
        raise ValueError(f"line {number}: {error}") from None
    return value
