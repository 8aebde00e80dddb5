"""Lint: the source writes files through `runtime.durable`, and lists folders with calls that report errors.

Run as `python -m tests.file_calls`. Ruff's banned-api does not see the methods of a `Path`.
A file that must make such a call is named in `EXCEPTIONS`, with the reason.
"""

import ast
import re
import sys
from collections.abc import Iterator
from pathlib import Path

from tests.file_sizes import FOLDERS, ROOT

WRITE, RENAME, MKDIR, GLOB = "write", "rename", "mkdir", "glob"
ADVICE = {
    WRITE: "a power cut tears a file that is written in place; use runtime.durable.write_file",
    RENAME: "a new name lasts only once its folder is synced; use runtime.durable.rename",
    MKDIR: "a new folder lasts only once its parent is synced; use runtime.durable.make_folder",
    GLOB: "this takes a folder that it cannot read for an empty one; use runtime.system.list_matching",
}
FUNCTIONS = {
    WRITE: r"tempfile\.mkstemp|shutil\.copy(2|file|tree)?",
    RENAME: r"os\.(replace|renames?|link)|shutil\.move",
    MKDIR: r"os\.(mkdir|makedirs)",
    GLOB: r"glob\.i?glob|os\.f?walk",
}
METHODS = {"mkdir": MKDIR, "glob": GLOB, "rglob": GLOB}
METHODS_OF_ONE_ARGUMENT = {
    "write_text": WRITE,
    "write_bytes": WRITE,
    "rename": RENAME,
    "replace": RENAME,
}

_GENERATOR = "writes source code, for developers"
_SCRATCH = "scratch files, which no later process reads"
_NO_PATH = "a method of the same name, not that of a path"
_WORDING = "only chooses the words of an error"
EXCEPTIONS = {
    "runtime/durable.py": ({WRITE, RENAME, MKDIR}, "the one place"),
    # Files that grow, and sync what they add.
    "runtime/audit/files.py": ({WRITE}, "the audit trail is appended to"),
    "storagenode/engines/blobs/directory.py": ({WRITE}, "blob files are appended to"),
    # Other ways to a durable file.
    "runtime/objects/directory.py": (
        {WRITE, RENAME, MKDIR},
        "an upload takes many calls, and other processes make and remove its folders meanwhile",
    ),
    "storagenode/data_directory.py": (
        {WRITE},
        "on a full or failing disk, a note counts even if it is empty or cannot be synced",
    ),
    "cli/analytics/files.py": ({WRITE}, "`folders.publish` syncs and renames them"),
    "deploy/image/deployment_secrets/volumes.py": (
        {WRITE, RENAME},
        "a script that cannot import the server's packages; it repairs all bundles from one file of originals",
    ),
    # What need not survive a cut.
    "runtime/process/privacy.py": ({WRITE}, "a .gitignore may be the user's own"),
    "runtime/system.py": ({WRITE}, "a setting in /proc"),
    "storagenode/crashes.py": ({WRITE}, "written by a signal handler"),
    "storagenode/engines/leveldb/removal.py": (
        {RENAME, MKDIR},
        "second names of files that are to go",
    ),
    "admin/triggers/sandbox/archives.py": ({WRITE, MKDIR}, _SCRATCH),
    "admin/triggers/sandbox/local.py": ({MKDIR}, _SCRATCH),
    "cli/analytics/running.py": ({MKDIR}, _SCRATCH),
    "cli/launching/function_runner.py": ({MKDIR}, _SCRATCH),
    "deploy/image/deployment_secrets/authority.py": ({WRITE, MKDIR, GLOB}, _SCRATCH),
    "deploy/image/deployment_secrets/command.py": ({WRITE}, _SCRATCH),
    "deploy/image/quorate_rollout.py": ({WRITE}, _SCRATCH),
    "storagenode/engines/leveldb/probe.py": ({WRITE, MKDIR}, _SCRATCH),
    "storagenode/engines/leveldb/unmapped.py": ({WRITE, RENAME, MKDIR, GLOB}, _SCRATCH),
    "datamodel/api/generate.py": ({WRITE}, _GENERATOR),
    "services/cloudwatch/api/generate.py": ({WRITE}, _GENERATOR),
    "proto/generate.py": ({WRITE}, _GENERATOR),
    "proto/generate_client.py": ({WRITE}, _GENERATOR),
    # Listings that decide nothing about data.
    "cli/up/cluster_file.py": ({GLOB}, _WORDING),
    "cli/up/key_checks.py": ({GLOB}, _WORDING),
    "quorate/testing/_process.py": (
        {GLOB},
        "the server then reports the folder that it cannot read",
    ),
    "router/services/console/files.py": ({GLOB}, "the package's own files"),
    "runtime/trust.py": ({GLOB}, "authorities that cannot be read are of no use"),
    "cli/diagnosing/bundle/archive.py": ({WRITE}, _NO_PATH),
    "storagenode/assembly/supervisor.py": ({RENAME}, _NO_PATH),
    "storagenode/engines/blobs/engine.py": ({RENAME}, _NO_PATH),
}


def bare_calls(source: str) -> Iterator[tuple[int, str]]:
    """Yield the line and the kind of each such call."""
    nodes = list(ast.walk(ast.parse(source)))
    for node in nodes:
        names = []
        if isinstance(node, ast.ImportFrom):
            names = [f"{node.module}.{each.name}" for each in node.names]
        elif isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name):
            names = [f"{node.value.id}.{node.attr}"]
        elif isinstance(node, ast.Call) and (kind := _kind_of(node)):
            yield node.lineno, kind
        for name in names:
            yield from (
                (node.lineno, kind) for kind, each in FUNCTIONS.items() if re.fullmatch(each, name)
            )


def _kind_of(call: ast.Call) -> str | None:
    is_method = isinstance(call.func, ast.Attribute)
    name = getattr(call.func, "attr" if is_method else "id", "")
    if name in ("open", "fdopen", "FileIO"):
        given = [*call.args, *(each.value for each in call.keywords if each.arg == "mode")]
        texts = [
            each.value for at in given for each in ast.walk(at) if isinstance(each, ast.Constant)
        ]
        return WRITE if any(re.fullmatch(r"[wax][bt+]*", str(each)) for each in texts) else None
    if not is_method:
        return None
    if name == "touch":
        return None if call.args else WRITE
    if len(call.args) == 1 and not (name == "replace" and call.keywords):
        return METHODS_OF_ONE_ARGUMENT.get(name) or METHODS.get(name)
    return METHODS.get(name)


def calls_by_file(root: Path = ROOT) -> dict[str, set[tuple[int, str]]]:
    """Return the bare calls of each source file."""
    folders = (folder for folder in FOLDERS if folder not in ("tests", "docs"))
    files = sorted(file for folder in folders for file in (root / folder).rglob("*.py"))
    words = re.compile(
        r"open\(|FileIO|write_|rename|replace|link|mk|makedirs|glob\b|walk|touch|shutil"
    )
    texts = {file.relative_to(root).as_posix(): file.read_text("utf-8") for file in files}
    return {name: set(bare_calls(text)) for name, text in texts.items() if words.search(text)}


def violations(found: dict[str, set[tuple[int, str]]]) -> Iterator[str]:
    """Name each call that has no exception."""
    for name, calls in found.items():
        allowed, _ = EXCEPTIONS.get(name, ((), ""))
        for line, kind in sorted(calls):
            if kind not in allowed:
                yield f"{name}:{line}: {ADVICE[kind]}, or give the reason in tests/file_calls.py"


if __name__ == "__main__":
    sys.exit("\n".join(violations(calls_by_file())) or None)
