"""Reads seed files as JSON or YAML documents, each with its place for messages."""

import gzip
import json
import os.path
import re
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

from cli.templates.errors import SeedError
from cli.templates.places import Place, Start, json_members, placed
from cli.templates.values import ExactFloat, is_same
from datamodel.files.decompression import compression_of

_NOT_SPACE: Final = re.compile(r"[^\s\ufeff]")  # joined files have byte order marks inside
_SUFFIX: Final = re.compile(
    r"\.(json|jsonl|ndjson|ion|ya?ml|template|dynamoschema|dynamodata)(\.gz)?$", re.IGNORECASE
)
JSON_SUFFIXES: Final = ("json", "jsonl", "ndjson")
_TOO_DEEP: Final = "the document is nested too deeply"


class Document(NamedTuple):
    """A decoded value, with its place. In YAML, every scalar but null is a string."""

    value: Any
    place: Place
    is_yaml: bool = False

    def placed(self) -> Any:
        """The value with objects that know their places. Raises `SeedError`."""
        try:
            return placed(self.value, self.place)
        except RecursionError:
            raise SeedError(self.place, _TOO_DEEP) from None


def split_name(file: Path) -> tuple[str, str]:
    """A file's name without suffix, and the suffix in lower case without `.gz`; empty if it is no known one."""
    found = _SUFFIX.search(file.name)
    return (file.name[: found.start()], found[1].lower()) if found else (file.name, "")


class Files:
    """Reads the files of one seed. All methods raise `SeedError`.

    Attributes:
        included: The resolved paths of files that other files refer to.
    """

    def __init__(self, bytes_max: int) -> None:
        """Create it for files that have at most `bytes_max` together, uncompressed."""
        self.included: set[Path] = set()
        self._bytes_max = bytes_max
        self._sizes: dict[str, int] = {}
        self._size = 0

    def content(self, file: Path) -> bytes:
        """A file's bytes, decompressed if it is gzip."""
        if "\0" in str(file):
            raise SeedError(repr(str(file)), "this is no name of a file")
        key = os.path.realpath(file)
        self._size -= self._sizes.pop(key, 0)
        left = self._bytes_max - self._size
        try:
            with file.open("rb") as raw:
                is_gzip = compression_of(raw.peek(2)) == "GZIP"
                content = (gzip.GzipFile(fileobj=raw) if is_gzip else raw).read(left + 1)
        except OSError as error:
            raise SeedError(file, error.strerror or error) from error
        except (EOFError, zlib.error) as error:
            raise SeedError(file, error) from error
        if len(content) > left:
            raise SeedError(file, f"the seed is larger than {self._bytes_max >> 20} MiB")
        self._sizes[key] = len(content)
        self._size += len(content)
        return content

    def has_read_in(self, folder: Path) -> bool:
        """Whether a file that lies directly in this folder has been read."""
        return os.path.realpath(folder) in map(os.path.dirname, self._sizes)

    def text(self, file: Path) -> str:
        """A file's text, as `decode` gives it."""
        return decode(self.content(file), file)

    def include(self, file: Path) -> Any:
        """The value of a file with one document, which another file refers to."""
        documents = parse(self.text(file), file)
        self.included.add(file.resolve())
        if len(documents) > 1:
            raise SeedError(documents[1].place, "expected one document in this file")
        return documents[0].placed()


def decode(content: bytes, file: Path) -> str:
    """Decode UTF-8, UTF-16 or UTF-32, with or without a byte order mark, and unify line ends."""
    encoding = json.detect_encoding(content)
    try:
        text = content.decode(encoding)
    except UnicodeDecodeError as error:
        line = error.object[: error.start].decode(encoding, "replace").count("\n") + 1
        problem = f"the text is not valid {error.encoding.upper()}; save the file as UTF-8"
        raise SeedError(f"{file}:{line}", problem) from error
    return re.sub(r"\r+\n|\r", "\n", text) if "\r" in text else text


def parse(text: str, file: Path) -> list[Document]:
    """The documents of a text: at least one. Raises `SeedError`."""
    first = _NOT_SPACE.search(text)
    if first is None:
        raise SeedError(file, "the file is empty")
    suffix = split_name(file)[1]
    try:
        return list(_json_documents(text, file))
    except SeedError:
        # `cdk synth` prints YAML, whatever the file is called, and YAML may be written with braces.
        may_be_yaml = suffix in ("yaml", "yml") or (
            first[0] not in "{[" and (suffix not in JSON_SUFFIXES or "Resources:" in text)
        )
        if not may_be_yaml:
            raise
    from cli.templates.yaml_values import read_yaml  # JSON seeds start faster without

    found = [Document(value, place, True) for place, value in read_yaml(text, file)]
    if not found:
        raise SeedError(file, "the file is empty")
    return found


def _json_documents(text: str, file: Path) -> Iterator[Document]:
    conflicts: list[tuple[dict[str, Any], str]] = []

    def to_object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        members = dict(pairs)
        if len(members) < len(pairs):
            conflicts.extend(
                (members, name) for name, it in pairs if not is_same(it, members[name])
            )
        return members

    decoder = json.JSONDecoder(object_pairs_hook=to_object, parse_float=ExactFloat)
    line, start, end, members = 1, 0, 0, json_members(text)
    while found := _NOT_SPACE.search(text, end):
        line += text.count("\n", start, found.start())
        start, place = found.start(), Start(file, line)
        try:
            value, end = decoder.raw_decode(text, start)
        except json.JSONDecodeError as error:
            at = f"{file}:{error.lineno}:{error.colno}"
            raise SeedError(at, f"invalid JSON: {_cause(error)}") from error
        except RecursionError as error:
            raise SeedError(place, _TOO_DEEP) from error
        except ValueError as error:
            raise SeedError(place, error) from error
        if text.find("\n", start, end) >= 0:
            place = Start(file, line, (start, line), members)
        if conflicts:
            raise _conflict(value, place, conflicts)
        yield Document(value, place)


def _conflict(value: Any, start: Place, conflicts: list[tuple[dict[str, Any], str]]) -> SeedError:
    """The error for the first of the objects that have a member with two values."""
    names = {id(members): name for members, name in reversed(conflicts)}
    name, place, pending = conflicts[0][1], start, [(value, start)]
    while pending:
        value, at = pending.pop()
        if id(value) in names:
            name = names[id(value)]
            place = at / name
            break
        if isinstance(value, dict | list):
            inner = value.items() if isinstance(value, dict) else enumerate(value)
            pending += reversed([(each, at / step) for step, each in inner])
    return SeedError(place, f"an object has the member {name!r} twice, with different values")


def _cause(error: json.JSONDecodeError) -> str:
    found = error.doc[error.pos : error.pos + 20].partition("\n")[0]
    if found.startswith(("//", "/*", "#")):
        return "comments are not allowed"
    if found.startswith("'"):
        return "strings need double quotes"
    if "trailing comma" in error.msg:  # since Python 3.13
        return f"remove the comma before {error.doc[error.pos + 1 :].lstrip()[0]!r}"
    if found.startswith(("]", "}")) and error.doc[: error.pos].rstrip().endswith(","):
        return f"remove the comma before {found[0]!r}"
    return f"{error.msg}, found {found!r}" if found else error.msg
