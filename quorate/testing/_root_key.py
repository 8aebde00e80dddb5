"""Finds the root key of a server that `local()` has started."""

import argparse
import configparser
import json
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from quorate._signing import Credentials

_PRINTED: Final = re.compile(r"AWS_ACCESS_KEY_ID=(\S+) AWS_SECRET_ACCESS_KEY=(\S+)")
_QUOTED: Final = re.compile(r"""^["'\u201c](.*)["'\u201d]$""")


def find_root_key(flags: Sequence[str], output: str) -> Credentials | None:
    """Return the key that the server has printed, was given or keeps in its data directory; None if it has none."""
    if printed := _PRINTED.search(output):
        return Credentials(printed[1], printed[2])
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    for name in (
        "--root-access-key-id",
        "--root-secret-access-key",
        "--root-key-file",
        "--data-dir",
    ):
        parser.add_argument(name)
    given, _ = parser.parse_known_args(flags)
    if given.root_access_key_id:
        return Credentials(given.root_access_key_id, given.root_secret_access_key)
    path = given.root_key_file or (given.data_dir and Path(given.data_dir, "root.key"))
    if not path or not Path(path).is_file():
        return None
    return _key_in(Path(path).read_bytes())


def _key_in(content: bytes) -> Credentials:
    """Read a credentials file that the server has accepted. Clients do not import the server's reader."""
    lines = content.decode(json.detect_encoding(content)).splitlines()
    file = configparser.ConfigParser(interpolation=None, strict=False, allow_no_value=True)
    file.read_file(line.strip() for line in lines)
    # A root key has no blanks, so a comment is whatever follows the first word.
    key_id, secret = (
        file["default"][name].split()[0] for name in ("aws_access_key_id", "aws_secret_access_key")
    )
    return Credentials(_QUOTED.sub(r"\1", key_id), _QUOTED.sub(r"\1", secret))
