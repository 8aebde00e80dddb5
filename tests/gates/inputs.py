"""Says which files of the repository can change the result of a test, or of a program below `tests/`.

Every file outside `tests/` counts for every test, except the manual's pages: a page counts for the code that names
it. Below `tests/`, a Python file *uses* the following, and all that these use in turn:

    the modules that it imports or names in a string, and the packages above them
    for a test file, the `conftest.py` of each folder above it
    the files and folders whose paths it spells out, such as `ROOT / "tests" / "bench"`
    all modules with a prefix that it completes at run time, as in `f"tests.model.{name}"`

Data belongs to its whole top folder, such as `tests/upgrade/`. A `sitecustomize.py` belongs to the package above
it, and so does all other code that nothing imports and that is no program. Each rule errs towards counting a file.
"""

import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from pathlib import PurePosixPath

NAMES_TESTS = (
    "tests/conftest.py",
    "tests/gates/",
    "tests/support/long_tests.py",
    "tests/support/not_run.py",
    "tests/support/workers/",
)
"""These files sort tests by their paths. They read none of the paths, and every test loads them."""
ONLY_CHOOSE = (
    "tests/gates/__main__.py",
    "tests/gates/changed.py",
    "tests/gates/selection.py",
    "tests/support/long_tests.py",
)
"""These files decide which tests run, and not how a test ends. They count only for their own tests."""

_IMPORTS = re.compile(r"from (tests[\w.]*) import (\([^)]*|.*)")
_MODULE = re.compile(r"""(?:import |["']|-m )(tests(?:\.\w+)+)""")
_MODULE_PREFIX = re.compile(r"""f["'](tests\.[\w.]*|\{__package__\}\.)\{""")
_PATH = re.compile(r"""["'](tests/[\w/.-]+)(?:["':]|/\{)|ROOT / "(tests)\"""")
_PATH_FROM_HERE = re.compile(r"""parents\[(\d)\] / "([\w/.-]+)"|["']([\w/]+\.py)["']""")
_PAGE = re.compile(r"""[\w*/{}-]*\.md(?=(?:#[\w-]*)?["'](?!""))""")
_ANY_PAGE = re.compile(r"""/ "docs(/\w+)?/?"|(from|import) docs\b""")


def is_test(file: str) -> bool:
    """Whether pytest collects a file."""
    return file.startswith("tests/") and PurePosixPath(file).match("test_*.py")


def _is_page(file: str) -> bool:
    return file.endswith(".md") and not file.startswith("tests/")


def _loaded_with(module: str) -> Iterator[str]:
    """Yield the files that Python may load for a module's name: its own, and those of the packages above."""
    path = module.replace(".", "/")
    while path:
        yield from (f"{path}.py", f"{path}/__init__.py")
        path = path.rpartition("/")[0]


class Inputs:
    """Which file uses which. Files are named by their paths from the repository's root.

    Attributes:
        shared: The files that count for every test.
        texts: Of the Python files below `tests/`.
    """

    def __init__(self, files: Iterable[str], read: Callable[[str], str]) -> None:
        self._files = sorted(files)
        self._pages = set(filter(_is_page, self._files))
        below = list(self._beginning_with("tests/"))
        self.shared = sorted(set(self._files) - self._pages - set(below))
        self.texts = {file: read(file) for file in below if file.endswith(".py")}
        self._uses: dict[str, set[str]] = defaultdict(set)
        known = {*below, *self._pages}
        for file, text in self.texts.items():
            self._uses[file] = known.intersection(self._named_by(file, text)) - {file}
            if not is_test(file):
                self._uses[file].difference_update(ONLY_CHOOSE)
        named = set(ONLY_CHOOSE).union(*map(self._imported_by, self.texts.values()))
        for file in below:
            if file not in self.texts:
                self._uses[self._package_above(file, depth=2)].add(file)
            elif file.endswith("/sitecustomize.py") or not (file in named or self._is_entry(file)):
                self._uses[self._package_above(file)].add(file)

    def of(self, file: str) -> set[str]:
        """Return a test's or program's own file, and all that count for it beside the `shared` ones."""
        seen, waiting = {file}, [file]
        while waiting:
            new = self._uses[waiting.pop()] - seen
            seen |= new
            waiting += new
        return seen

    def _beginning_with(self, prefix: str) -> Iterator[str]:
        at = bisect_left(self._files, prefix)
        while at < len(self._files) and self._files[at].startswith(prefix):
            yield self._files[at]
            at += 1

    def _is_entry(self, file: str) -> bool:
        """Whether Python or pytest loads a file without anybody naming it."""
        is_program = file.endswith("__main__.py") or '__name__ == "__main__"' in self.texts[file]
        return is_program or is_test(file) or file.endswith(("/conftest.py", "/__init__.py"))

    def _package_above(self, file: str, depth: int | None = None) -> str:
        """Return the nearest `__init__.py` above a file, at most `depth` folders below the root."""
        folder = PurePosixPath(*PurePosixPath(file).parent.parts[:depth])
        packages = (f"{each}/__init__.py" for each in (folder, *folder.parents))
        return next((each for each in packages if each in self.texts), "tests/__init__.py")

    @staticmethod
    def _imported_by(text: str) -> set[str]:
        """Return the files of the modules that a text names in full."""
        modules = {f"{name}.__main__" for name in re.findall(r"""(?:"|-m )(tests\.[\w.]+)""", text)}
        modules.update(_MODULE.findall(text))
        for package, names in _IMPORTS.findall(text):
            modules.update(f"{package}.{name}" for name in re.findall(r"\w+", names))
        return {each for module in modules for each in _loaded_with(module)}

    def _named_by(self, file: str, text: str) -> Iterator[str]:
        """Yield all that a file uses directly, among names of files that do not exist."""
        folder = PurePosixPath(file).parent
        yield from self._imported_by(text)
        yield from _loaded_with(str(folder))
        if is_test(file):
            yield from (f"{each}/conftest.py" for each in (folder, *folder.parents))
        if file.startswith(NAMES_TESTS):
            return
        for prefix in _MODULE_PREFIX.findall(text):
            path = prefix.replace("{__package__}", file.rpartition("/")[0]).replace(".", "/")
            yield from self._reached(path, file)
        text = text.replace('" / "', "/")
        for name in set(_PAGE.findall(text)) if ".md" in text else ():
            # A pattern, or a name that is completed at run time, may mean any page.
            yield from [page for page in self._pages if page.endswith(name)] or self._pages
        if _ANY_PAGE.search(text):
            yield from self._pages
        paths = ["".join(found) for found in _PATH.findall(text)]
        above = PurePosixPath(file).parents
        for steps, path, beside in _PATH_FROM_HERE.findall(text):
            if int(steps or 0) < len(above):
                paths.append(str(above[int(steps or 0)] / (path or beside)))
        for path in paths:
            yield path
            yield from self._reached(f"{path.rstrip('/')}/", file)

    def _reached(self, prefix: str, user: str) -> Iterator[str]:
        """Yield the files with a prefix. A rig has no use for the tests among them, unless it runs pytest."""
        takes_tests = is_test(user) or '"pytest"' in self.texts[user]
        return (each for each in self._beginning_with(prefix) if takes_tests or not is_test(each))
