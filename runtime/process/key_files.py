"""Master keys and access keys outside the cluster: their files, and how flags name them.

No message of this module repeats a secret or a line of a file.
"""

import argparse
import re
from base64 import b32encode, b64encode
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from runtime import durable, system
from runtime.process.privacy import keep_from_git

MASTER_KEY_LENGTH_MIN: Final = 32
KEY_FILE_BYTES_MAX: Final = 1 << 20
RETIRED_SUFFIX: Final = ".retired"
READ_ONLY: Final = "read-only:"
"""Begins the line of a master key that opens another cluster's backups, and under which nothing is encrypted."""


class BadKey(argparse.ArgumentTypeError):
    """A key or its file cannot be used. The message says why."""


@dataclass(frozen=True, slots=True)
class KeyPair:
    """What a caller signs with."""

    key_id: str
    secret: str = field(repr=False)
    token: str | None = field(default=None, repr=False)

    def as_file(self) -> str:
        """Return a long-term key as an AWS shared credentials file."""
        return (
            f"[default]\naws_access_key_id = {self.key_id}\naws_secret_access_key = {self.secret}\n"
        )

    def as_exports(self) -> str:
        """Return a generated key as a line for a shell."""
        return f"export AWS_ACCESS_KEY_ID={self.key_id} AWS_SECRET_ACCESS_KEY={self.secret}"


def new_access_key(random_bytes: Callable[[int], bytes]) -> KeyPair:
    """Return a long-term key in AWS's shape."""
    return KeyPair(
        "AKIA" + b32encode(random_bytes(10)).decode(), b64encode(random_bytes(30)).decode()
    )


def checked_root_key(key_id: str, secret: str) -> KeyPair:
    """Return a root key that an operator chose. Raises `BadKey` if it is malformed or short."""
    if not re.fullmatch(r"(?!ASIA)\w{16,128}", key_id, re.ASCII):
        raise BadKey(
            "the root access key id must have 16 to 128 letters and digits, and not begin with ASIA"
        )
    if not re.fullmatch(r"[!-~]{16,128}", secret):
        raise BadKey("the root secret access key must have 16 to 128 ASCII characters, no blanks")
    return KeyPair(key_id, secret)


def read_access_key(path: Path, profile: str = "default") -> KeyPair:
    """Read a profile of an AWS shared credentials file. Raises `BadKey`."""
    from runtime.objects.credentials import (
        parse_profile,  # most processes start without configparser
    )

    try:
        return KeyPair(*parse_profile(_read_bytes(path), profile))
    except ValueError as error:
        raise BadKey(f"{path}: {error}") from None


def new_master_key(random_bytes: Callable[[int], bytes]) -> str:
    """Return a line for a master key file."""
    return b64encode(random_bytes(32)).decode()


def append_master_key(path: Path, key: str) -> None:
    """Add a key to a master key file, or create the file. Owner and mode stay. Raises `BadKey`."""
    try:
        if not durable.write_file(path, f"{key}\n", replace=False):
            real = path.resolve()
            with system.locked_directory(real.parent):  # or one of two new keys would be lost
                text = _read(path)
                _split_keys(text, str(path))
                text += "" if text.endswith("\n") else "\n"
                durable.write_file(real, f"{text}{key}\n", like=real.stat())
        keep_from_git(path)
    except OSError as error:
        raise BadKey(f"{path}: {error.strerror}") from None


def add_read_only_keys(path: Path, keys: Sequence[str]) -> None:
    """Add master keys to a file as read-only, or mark those that it has. Owner and mode stay. Raises `BadKey`."""
    marked = list(dict.fromkeys(READ_ONLY + key.removeprefix(READ_ONLY) for key in keys))
    real = path.resolve()
    try:
        with system.locked_directory(real.parent):
            lines = [
                each for each in read_master_keys(real) if not {each, READ_ONLY + each} & {*marked}
            ]
            if not (own := _own(lines)):
                raise BadKey(f"{path} has these keys already, and no other of its own")
            # Not at the end, so that the last line stays the key under which the cluster encrypts.
            at = len(lines) - 1 - lines[::-1].index(own[-1])
            lines[at:at] = marked
            durable.write_file(real, "".join(f"{each}\n" for each in lines), like=real.stat())
    except OSError as error:
        raise BadKey(f"{path}: {error.strerror}") from None


def _own(keys: Sequence[str]) -> list[str]:
    return [key for key in keys if not key.startswith(READ_ONLY)]


def check_retirement(path: Path, key_id: str, id_of: Callable[[str], str]) -> list[str]:
    """Return the ids of a master key file's keys, from which the one with that id is to be retired.

    Raises:
        BadKey: The file has no such key, or it is the last of its own, which is in use or about to be.
    """
    keys = read_master_keys(path)
    ids = [id_of(key) for key in keys]
    if key_id not in ids:
        raise BadKey(f"{path} has no key with that id, only {', '.join(ids)}")
    if key_id == id_of(_own(keys)[-1]):
        raise BadKey(f"{key_id} is the newest key of {path}, and only older keys are removed")
    return ids


def retire_master_key(path: Path, key_id: str, id_of: Callable[[str], str]) -> Path:
    """Move a key from a master key file to the file of retired keys beside it, and return that.

    No process reads retired keys. The key is stored there first, so no crash loses it. Owner and mode stay.

    Raises:
        BadKey: As `check_retirement` does, or a file cannot be written.
    """
    check_retirement(path, key_id, id_of)
    file = path = path.resolve()
    retired = path.with_name(path.name + RETIRED_SUFFIX)
    try:
        with system.locked_directory(path.parent):
            keys = read_master_keys(path)
            earlier = _split_keys(_read(retired), str(retired)) if retired.exists() else []
            leaving = [key for key in keys if id_of(key) == key_id]
            contents = {
                retired: earlier + [key for key in leaving if key not in earlier],
                path: [key for key in keys if key not in leaving],
            }
            for file, lines in contents.items():
                keep_from_git(file)
                durable.write_file(file, "".join(f"{key}\n" for key in lines), like=path.stat())
    except OSError as error:
        raise BadKey(f"{file}: {error.strerror}") from None
    return retired


def parse_master_keys(text: str, source: str) -> list[str]:
    """Return the master keys in a text, which white space separates. Raises `BadKey`, naming `source`.

    Release 1.0.0rc1 appended in place, so a power cut could leave zero bytes, which it took for the newest
    key. Nothing may be encrypted under those. Before a sound key they still open what was, until they are retired.
    """
    keys = _split_keys(text, source)
    if not (own := _own(keys)):
        raise BadKey(
            f"{source}: all master keys are read-only. Add one with `quorate auth new-master-key`"
        )
    if "\0" in own[-1]:
        raise BadKey(
            f"{source}: the newest master key has zero bytes, as a power cut leaves them. Add a key with "
            "`quorate auth new-master-key`, and keep that line until `quorate auth remove-master-key` takes it"
        )
    return keys


def _split_keys(text: str, source: str) -> list[str]:
    keys = text.split()
    if not keys or min(len(key.removeprefix(READ_ONLY)) for key in keys) < MASTER_KEY_LENGTH_MIN:
        raise BadKey(
            f"{source}: expected master keys of at least {MASTER_KEY_LENGTH_MIN} random characters, one a line"
        )
    return keys


def read_master_keys(path: Path) -> list[str]:
    """Return the keys of a master key file. Raises `BadKey`."""
    return parse_master_keys(_read(path), str(path))


def root_key_of(flags: argparse.Namespace) -> KeyPair | None:
    """Return the root key that the flags give, if any. Raises `BadKey`."""
    key_id, secret = flags.root_access_key_id, flags.root_secret_access_key
    if (key_id is None) != (secret is None):
        raise BadKey("QUORATE_ROOT_ACCESS_KEY_ID and QUORATE_ROOT_SECRET_ACCESS_KEY go together")
    if flags.root_key_file is not None:
        if key_id is not None:
            raise BadKey("give either --root-key-file or QUORATE_ROOT_ACCESS_KEY_ID")
        found = read_access_key(flags.root_key_file)
        key_id, secret = found.key_id, found.secret
    return None if key_id is None else checked_root_key(key_id.strip(), secret.strip())


def _read(path: Path) -> str:
    try:
        return _read_bytes(path).decode()
    except UnicodeDecodeError:
        raise BadKey(f"{path}: not a text file") from None


def _read_bytes(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            content = file.read(KEY_FILE_BYTES_MAX + 1)
    except OSError as error:
        raise BadKey(f"{path}: {error.strerror}") from None
    if len(content) > KEY_FILE_BYTES_MAX:
        raise BadKey(f"{path}: too large for a file of keys")
    return content


def announcement(key: KeyPair, kept_in: str = "") -> str:
    """Return the lines that show a new root key to the operator, with the file that keeps it."""
    kept = kept_in and f" and kept in {kept_in}"
    return f"quorate: the root key, shown only this once{kept}:\n  {key.as_exports()}"
