"""Reduces free text to the phrases that stand in Quorate's source.

An error's text may quote anything: a key, an item, a URL with a token, a function's output. No pattern finds all of
those. But the text is made of a string literal and of values that were put into it, and the literals are public. So
a bundle keeps the literals and replaces everything between them, numbers too:

    no answer from 10.0.0.7:7000 within 5 s   ->   no answer from … within …

The literals are read from the functions that the process has loaded, so there is no list to maintain.
"""

import errno
import json
import os
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import cache
from types import CodeType, FunctionType
from typing import Final

GAP: Final = "…"
"""Stands for text that was left out."""
PACKAGES: Final = (
    "admin",
    "catalog",
    "cli",
    "datamodel",
    "proto",
    "raft",
    "router",
    "runtime",
    "services",
    "storagenode",
)
PHRASE_LENGTH_MIN: Final = 6
"""Shorter literals, such as `: ` or ` to `, would be found inside users' texts by chance."""
TEXT_LENGTH_MAX: Final = 1000
"""What follows this many characters is not looked at. Our own sentences are shorter."""

_WRAPPERS: Final = (FunctionType, staticmethod, classmethod, type(cache(len)))
"""What decorators put around a function. Other objects are not asked for attributes, which could run code."""
_OF_LIBRARIES: Final = (
    *map(os.strerror, errno.errorcode),
    # asyncio
    "Exception in callback",
    "Future exception was never retrieved",
    "Task exception was never retrieved",
    "Task was destroyed but it is pending",
    # gRPC
    "DEADLINE_EXCEEDED",
    "Deadline Exceeded",
    "FAILED_PRECONDITION",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "Socket closed",
    "UNAVAILABLE",
    "UNIMPLEMENTED",
    "failed to connect to all addresses",
    # OpenSSL
    "certificate has expired",
    "certificate verify failed",
    "unable to get local issuer certificate",
    # S3
    "AccessDenied",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "NoSuchBucket",
    "NoSuchKey",
    "RequestTimeTooSkewed",
    "SignatureDoesNotMatch",
    "SlowDown",
    # LevelDB
    "Corruption: ",
    "IO error: ",
    "checksum mismatch",
)
"""The phrases of others that say most about a failure."""


class Wording:
    """A set of literals, and the filter that lets only them through."""

    def __init__(self) -> None:
        self._literals: set[str] = set()
        self._by_beginning: defaultdict[str, list[str]] = defaultdict(list)
        for phrase in _OF_LIBRARIES:
            self._add(phrase, is_phrase=True)

    def learn(self, literals: Iterable[str]) -> None:
        """Add literals. A single word is kept only as a whole text, since users' texts have words too."""
        for literal in literals:
            self._add(literal, is_phrase=" " in literal and len(literal) >= PHRASE_LENGTH_MIN)

    def _add(self, literal: str, *, is_phrase: bool) -> None:
        if literal not in self._literals:
            self._literals.add(literal)
            if is_phrase:
                self._by_beginning[literal[:PHRASE_LENGTH_MIN]].append(literal)

    def reduce(self, text: str) -> str:
        """Return the known phrases of a text in their order, with a `GAP` for each run of other characters."""
        if not text or text in self._literals:
            return text
        pieces: list[str] = []
        position = 0
        while position < min(len(text), TEXT_LENGTH_MAX):
            candidates = self._by_beginning.get(text[position : position + PHRASE_LENGTH_MIN], ())
            found = (each for each in candidates if text.startswith(each, position))
            phrase = max(found, key=len, default="")
            if phrase or pieces[-1:] != [GAP]:
                pieces.append(phrase or GAP)
            position += len(phrase) or 1
        if position < len(text) and pieces[-1] != GAP:
            pieces.append(GAP)
        return "".join(pieces)


def as_json(value: object, indent: int | None = None) -> str:
    """Return JSON in which a gap can be read. All else beyond ASCII is escaped, and so cannot steer a terminal."""
    pieces = json.dumps(value, indent=indent).split("\\\\")
    return "\\\\".join(piece.replace("\\u2026", GAP) for piece in pieces)


def loaded_literals() -> Iterator[list[str]]:
    """Yield the string literals in the functions of Quorate's loaded modules, one list for each module.

    Only compiled constants count. A variable of a module is never read, because it could have been set at run time.
    """
    for name, module in list(sys.modules.items()):
        if name.partition(".")[0] in PACKAGES and module is not None:
            yield [text for code in _code_in(module, name) for text in _literals(code.co_consts)]


def _code_in(owner: object, module_name: str) -> Iterator[CodeType]:
    """Yield the code of the functions that a module or one of its classes defines."""
    for member in list(vars(owner).values()):
        if isinstance(member, type):
            is_nested = member.__qualname__.rpartition(".")[0] == getattr(owner, "__qualname__", "")
            if member.__module__ == module_name and is_nested:
                yield from _code_in(member, module_name)
            continue
        function = member.fget if isinstance(member, property) else member
        while isinstance(function, _WRAPPERS) and hasattr(function, "__wrapped__"):
            function = function.__wrapped__
        if isinstance(function, FunctionType) and function.__module__ == module_name:
            yield function.__code__


def _literals(constants: Iterable[object]) -> Iterator[str]:
    for constant in constants:
        if isinstance(constant, str):
            yield constant
        elif isinstance(constant, CodeType):
            yield from _literals(constant.co_consts)
        elif isinstance(constant, tuple):
            yield from _literals(constant)
