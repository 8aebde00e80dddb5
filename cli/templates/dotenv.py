"""Finds variables in the `.env` files of a service, as its version of the Serverless Framework does.

Up to version 3, it needs `useDotenv: true`, reads `.env.STAGE` or else `.env`, and expands `$NAME` in values.
Version 4 reads both files unless `useDotenv` is false, and then the files and folders that this setting names.

Source: `lib/cli/load-dotenv.js` and `packages/sf-core/src/lib/resolvers/env.js` of the framework.
"""

import os.path
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from cli.templates.errors import SeedError
from cli.templates.files import Files
from cli.templates.inputs import joined
from runtime.system import list_matching

_LINE: Final = re.compile(
    r"""^[ \t]*(?:export[ \t]+)?([\w.-]+)(?:[ \t]*=|:[ \t])[ \t]*(?:(["'`])((?s:.*?))\2|([^#\n]*))""",
    re.MULTILINE,
)
_REFERENCE: Final = re.compile(r"(\\\$|\$\{\w+(?::-[^{}]*)?\}|\$\w+)")
_BOUND: Final = re.compile(r"([<>]?=?)[\s^~v]*([0-9]+)((?:\.[0-9xX*]+)*)")


def _allows(versions: str, major: int) -> bool:
    """Whether a range of npm's, such as `>=2.1 <4` or `2 || ^3.5`, has a release of a major version."""

    def holds(sign: str, bound: int, rest: str) -> bool:
        if sign == "<" and not rest.strip(".0xX*"):
            return major < bound
        return {"<": major <= bound, ">": major >= bound}.get(sign[:1], major == bound)

    return any(
        all(holds(sign, int(bound), rest) for sign, bound, rest in _BOUND.findall(each))
        for each in re.sub(r"(\S+) +- +", r">=\1 <=", versions).split("||")
    )


class Dotenv:
    """The files of one service. `stage` returns its stage, or None while that is being chosen.

    Attributes:
        is_assumed: Whether the service leaves open if they are read. They are then, as by today's framework.
    """

    def __init__(
        self, service: Mapping[str, Any], folder: Path, files: Files, environment: Mapping[str, str]
    ) -> None:
        self._folder = folder
        self._files = files
        self._environment = environment
        versions = str(service.get("frameworkVersion") or "")[:100]
        self._may_be_old = any(_allows(versions, major) for major in (1, 2, 3))
        self._is_old = self._may_be_old and not _allows(versions, 4)
        setting = service.get("useDotenv")
        word = str(setting).lower()
        self._is_off = word == "false" or (self._is_old and word != "true")
        self._further = [] if word in ("true", "false", "none") else setting
        self.is_assumed = self._may_be_old and setting is None

    def find(self, name: str, stage: Callable[[], str | None]) -> tuple[Path, str] | None:
        """The first file with a variable among those that the framework reads, and the value there."""
        files = [] if self._is_off else list(self._present(stage))
        for file in files[:1] if self._is_old else files:
            if name in (values := self._values(file)):
                return file, values[name]
        return None

    def why_unread(self, name: str, stage: Callable[[], str | None]) -> str | None:
        """Say which file has a variable that `find` misses, and why it does not count."""
        with suppress(SeedError):  # a file that does not count may be unreadable
            for file in self._present(stage):
                if name in self._values(file):
                    why = (
                        "without `useDotenv: true`"
                        if self._is_off
                        else "beside the stage's own file"
                    )
                    return f"the framework does not read {file} {why}"
        return None

    def _present(self, stage: Callable[[], str | None]) -> Iterator[Path]:
        further = self._further if isinstance(self._further, list) else [self._further]
        for path in (self._folder, *(self._folder / str(each) for each in further)):
            if not os.path.isdir(path):
                candidates = [path]
            # A service without such files may be read without its stage.
            elif list_matching(path, ".env.*") and (own := stage()):
                candidates = [path / f".env.{own}", path / ".env"]
            else:
                candidates = [path / ".env"]
            yield from filter(os.path.isfile, candidates)

    def _values(self, file: Path) -> dict[str, str]:
        lines = _LINE.findall(self._files.text(file))
        values = {name: quoted or bare.strip() for name, _, quoted, bare in lines}

        def expanded(reference: str) -> str:
            name, _, default = reference.strip("${}").partition(":-")
            if reference == r"\$":
                return "$"
            return self._environment.get(name) or values.get(name) or default

        for name, value in values.items() if self._may_be_old else ():
            parts = enumerate(_REFERENCE.split(value))
            values[name] = joined(expanded(part) if at % 2 else part for at, part in parts)
        return values
