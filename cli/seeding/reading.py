"""Finds the files of a seed, recognises the kind of each, and reads it."""

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from cli.seeding import workbench
from cli.seeding.seed import Seed
from cli.seeding.shapes import BY_FILE, UnknownKind, is_request, read_shapes
from cli.templates import serverless, stacks
from cli.templates.contents import Contents, Items, Note
from cli.templates.errors import SeedError
from cli.templates.files import (
    JSON_SUFFIXES,
    Document,
    Files,
    decode,
    parse,
    split_name,
)
from cli.templates.inputs import Inputs
from cli.templates.places import Start
from cli.templates.values import Value, kind_of
from datamodel.files.export_layout import ROOT, SUMMARY

FAILURES_SHOWN_MAX: Final = 5
"""Maximum number of files whose mistakes one message names."""

_OTHER_FILES: Final = {
    r"csv|tsv": "CSV, whose values have no types; ImportTable loads it",
    r"xlsx?": "an Excel workbook",
    r"zip|tar|tgz|tar\.gz|bz2|xz|zst|7z": "an archive or a compressed file; unpack it first",
    r"[cm]?js|ts|py": "a program; seed from what it generates, as with `cdk synth` or `serverless print`",
    r"tf|tfstate": "a file of Terraform; describe-table prints the tables that it has created",
    r"db|sqlite": "a database file; `quorate copy` takes tables from a running DynamoDB Local",
}
_ION_STARTS: Final = (b"$ion_1_0", b"\xe0\x01\x00\xea")
_EXPORT_FILE: Final = re.compile(r"manifest-(summary|files)\.(json|md5|checksum)|_started|data")
_PAGE: Final = re.compile(r"(data[-_]?)?[0-9]*")
"""The name of a dump's file of items."""


def read_seed(
    paths: Sequence[Path],
    inputs: Inputs,
    bytes_max: int,
    exists: Callable[[str], bool] | None = None,
) -> Seed:
    """Read files and folders.

    Args:
        paths: The files and folders that the user named.
        inputs: The values for templates.
        bytes_max: Maximum size of all files together, uncompressed.
        exists: Tells whether the target has a table; None if it has none.

    Raises:
        SeedError: A file is missing, too large, of no known kind, or has a mistake.
    """
    reader = _Reader(inputs, Files(bytes_max))
    for path in paths:
        try:
            reader.add(path)
        except OSError as error:
            raise SeedError(error.filename or path, error.strerror or error) from error
    return reader.finish(exists)


def check_parameters(inputs: Inputs) -> None:
    """Raise `SeedError` if the user has given a value that nothing has asked for."""
    if unknown := inputs.parameters.keys() - inputs.known:
        names = ", ".join(sorted(inputs.known - {"AWS::NoValue"})) or "none"
        problem = f"no template takes {min(unknown)!r}; the templates take: {names}"
        raise SeedError(inputs.flag, problem)


def _together(failures: list[tuple[Path, SeedError]]) -> SeedError:
    """One error for the topmost files. Those below may have failed only because no file included them."""
    depth = min(len(path.parts) for path, _ in failures)
    first, *others = (error for path, error in failures if len(path.parts) == depth)
    first.args = ("\n".join(map(str, [first, *others][:FAILURES_SHOWN_MAX])),)
    return first


class _Reader:
    """Collects the contents of files. Until all are read, it is open which of them another one includes."""

    def __init__(self, inputs: Inputs, files: Files) -> None:
        self._inputs = inputs
        self._files = files
        self._found: list[tuple[Path, Contents | SeedError]] = []
        self._optional: set[Path] = set()
        self._skipped: list[tuple[Path, str]] = []

    def add(self, path: Path) -> None:
        """Read a file or folder that the user has named."""
        if path.name == SUMMARY and self._is_export(path.parent):
            self._add_exports([path.parent])
        elif not path.is_dir():
            self._add_file(path)
        else:
            count, skipped = len(self._found), len(self._skipped)
            if self._is_export(path):
                self._add_exports([path])
            self._add_folder(path)
            if len(self._found) == count:
                names = ", ".join(f"{it.name} ({why})" for it, why in self._skipped[skipped:][:3])
                raise UnknownKind(path, f"a folder with {names or 'no seed file'}")

    def finish(self, exists: Callable[[str], bool] | None) -> Seed:
        """The seed of all that was added."""
        included = self._files.included
        found = [(path, it) for path, it in self._found if path.resolve() not in included]
        # Templates that include one another would leave nothing.
        found = found or self._found
        parts = [it for _, it in found if isinstance(it, Contents)]
        failures = [(path, it) for path, it in found if isinstance(it, SeedError)]
        # A folder of the AWS CLI's JSON works whatever other files lie in it.
        has_requests = any(not table.is_from_template for part in parts for table in part.tables)
        if fatal := [it for it in failures if not (has_requests and it[0] in self._optional)]:
            raise _together(fatal)
        try:
            seed = Seed(parts, exists)
        except SeedError as error:
            raise _together(failures) if failures else error from None
        if (
            not self._inputs.is_strict
        ):  # `quorate apply` reads more of the templates, and checks then
            check_parameters(self._inputs)
        seed.warnings += [f"{error}; the file is skipped" for _, error in failures]
        seed.warnings += [
            f"{path}: skipped: {reason}"
            for path, reason in self._skipped
            if path.resolve() not in included
        ]
        return seed

    def _add_folder(self, folder: Path) -> None:
        manifest = folder / "manifest.json"
        is_marked = (folder / "cdk.out").is_file() and manifest.is_file()
        if is_marked or stacks.is_assembly(self._peek(manifest)):
            self._add_file(manifest)
            return
        # Hidden files are editors', and the second copy in a mounted ConfigMap.
        paths = [each for each in folder.iterdir() if not each.name.startswith(".")]
        paths.sort(key=lambda each: each.name)  # the same on Windows, whose paths ignore case
        listing = self._peek(folder / "manifest")
        if isinstance(listing, dict) and listing.get("name") == "DynamoDB-export":
            paths = self._add_pipeline_export(folder, listing, paths)
        if self._is_export(folder):
            paths = [each for each in paths if not _EXPORT_FILE.fullmatch(each.name)]
        if inner := [each for each in paths if self._is_export(each)]:
            self._add_exports(inner)
            if folder.resolve().name == ROOT or self._files.has_read_in(folder / "data"):
                paths = [each for each in paths if each.name != "data"]
        for path in paths:
            if not path.is_dir():
                self._add_found_file(path)
            elif (path / "_started").is_file() and not self._is_export(path):
                self._skipped.append((path, f"the export has no {SUMMARY}, so it is not finished"))
            else:
                self._add_folder(path)

    def _peek(self, file: Path) -> Any:
        """The first document of a file that may mark its folder; None if there is none."""
        with suppress(SeedError):
            if file.is_file():
                return parse(self._files.text(file), file)[0].value
        return None

    def _is_export(self, folder: Path) -> bool:
        return (folder / SUMMARY).is_file() and not is_request(self._peek(folder / SUMMARY))

    def _add_exports(self, folders: list[Path]) -> None:
        from cli.seeding import exports  # other seeds start faster without

        summaries = {folder: exports.read_summary(folder, self._files) for folder in folders}
        self._found.append((folders[0], exports.read_exports(summaries, self._files)))

    def _add_pipeline_export(self, folder: Path, manifest: Any, paths: list[Path]) -> list[Path]:
        """Read an export of AWS Data Pipeline or Amazon EMR. Returns the other paths of its folder."""
        entries = Value(manifest, Start(folder / "manifest"))["entries"].elements()
        listed = [each["url"].text().rpartition("/")[2] for each in entries]
        # Its folder is named after the time, below one that the user has named.
        names = (folder.resolve().name, folder.resolve().parent.name)
        for file in (folder / name for name in listed):
            if (text := self._files.text(file)).strip():
                self._found.append((file, read_shapes(parse(text, file), names, has_lines=True)))
        return [each for each in paths if each.name not in (*listed, "manifest", "_SUCCESS")]

    def _add_found_file(self, file: Path) -> None:
        """Read a file that the user has named only by its folder."""
        suffix = split_name(file)[1]
        if not suffix:
            if file.stem.upper() != "README":
                self._skipped.append((file, "its suffix is none of a seed file"))
            return
        self._add_file(file)
        if suffix not in JSON_SUFFIXES:
            self._optional.add(file)
            if isinstance(outcome := self._found[-1][1], UnknownKind):
                self._found.pop()
                self._skipped.append((file, f"found {outcome.found}"))

    def _add_file(self, file: Path) -> None:
        try:
            self._found.append((file, self._read_file(file)))
        except SeedError as error:
            self._found.append((file, error))

    def _read_file(self, file: Path) -> Contents:
        content, suffix = self._files.content(file), split_name(file)[1]
        if (suffix == "ion" and content) or content.startswith(_ION_STARTS):
            from cli.seeding import exports  # likewise

            names = self._table_names(file)
            steps = list(exports.read_records(content, "ION", file, names[0]))
            return Contents(items=[Items(names, steps, BY_FILE)])
        try:
            documents = parse(decode(content, file), file)
            if not any(isinstance(each.value, dict | list) for each in documents):
                raise UnknownKind(documents[0].place, kind_of(documents[0].value))
            return self._read_documents(documents, file)
        except SeedError:
            for pattern, found in _OTHER_FILES.items():
                if re.search(rf"\.({pattern})$", file.name, re.IGNORECASE):
                    raise UnknownKind(file, found) from None
            raise

    def _read_documents(self, documents: list[Document], file: Path) -> Contents:
        has_lines = split_name(file)[1] in ("jsonl", "ndjson")
        is_alone = len(documents) == 1 and not has_lines
        contents, others = Contents(), []
        deployment = stacks.Deployment(self._inputs, self._files, contents)
        for document in documents:
            value = document.value
            if not document.is_yaml and is_request(value) and value != {"Resources": []}:
                others.append(document)
            elif stacks.is_template(value):
                stacks.Stack(document.placed(), file, deployment).add_tables()
            elif (is_alone or document.is_yaml) and serverless.is_service(value):
                serverless.add_service(document.placed(), file, deployment)
            elif is_alone and stacks.is_assembly(value):
                stacks.add_assembly(document.placed(), file, deployment)
            elif document.is_yaml:
                raise UnknownKind(document.place, f"YAML that is no template: {kind_of(value)}")
            elif workbench.is_model(value):
                contents.add(workbench.read_model(document))
            else:
                others.append(document)
        if others:
            contents.add(read_shapes(others, self._table_names(file), has_lines=has_lines))
        if not contents.tables and deployment.stacks:
            contents.warnings.append(
                Note(f"{file}: it defines no table; {deployment.why_no_table()}")
            )
        elif not (contents.tables or others):
            contents.warnings.append(Note(f"{file}: it defines no table"))
        return contents

    def _table_names(self, file: Path) -> tuple[str, ...]:
        """The tables that a file's items may belong to: by its name, or by the dump that it is a page of."""
        stem, folder = split_name(file)[0], file.resolve().parent
        if folder.name != "data" and not _PAGE.fullmatch(stem):
            return (stem,)
        folder = folder.parent if folder.name == "data" else folder
        match self._peek(folder / "schema.json"):
            case {"Table": {"TableName": str(table)}} | {"TableName": str(table)}:
                return (stem, table)
            case _:
                return (stem, folder.name) if _PAGE.fullmatch(stem) else (stem,)
