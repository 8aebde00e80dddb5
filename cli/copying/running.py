"""Runs `quorate copy`: tables from an endpoint, once or with `--follow`, or incremental exports into one table."""

import argparse
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import fields
from functools import partial
from typing import TextIO

import msgspec

from cli.base.failures import CommandFailed
from cli.base.signals import EXIT_INTERRUPTED
from cli.client import exports
from cli.client.choosing import open_side, variables_for_exports
from cli.client.definitions import keys_of
from cli.client.endpoints import Endpoint
from cli.client.tables import describe, list_tables
from cli.client.writing import Writer
from cli.copying.tables import TableCopy, Wishes


def run_copy(
    flags: argparse.Namespace, environment: Mapping[str, str], out: TextIO, err: TextIO
) -> int:
    """Do what the flags say; returns the exit code: 0 if everything arrived."""
    stop, environment = threading.Event(), variables_for_exports(flags, environment)
    wishes = Wishes(**{each.name: getattr(flags, each.name) for each in fields(Wishes)})
    names = [(old, new or old) for old, _, new in (each.partition("=") for each in flags.tables)]
    try:
        with ExitStack() as stack:
            target = stack.enter_context(open_side("to", flags, environment, stop, err))
            if not flags.source:
                store = exports.ExportStore(flags.from_export, environment, target)
                applier = _Applier(stack.enter_context(closing(store)), target, wishes)
                return 0 if applier.run(names[0] if names else None, out, err) else 1
            source = stack.enter_context(open_side("from", flags, environment, stop, err))
            names = _tables(source, names)
            if flags.follow:
                return _follow(source, target, names, flags, environment, out, err)
            return 0 if _copy_tables(source, target, names, wishes, out, err) else 1
    except CommandFailed as error:
        print(f"quorate: {error}", file=err)
    except OSError as error:
        print(f"quorate: {flags.from_export or 'cannot go on'}: {error}", file=err)
    except KeyboardInterrupt:
        print("quorate: interrupted; what was written stays", file=err)
        return EXIT_INTERRUPTED
    return 1


def _tables(source: Endpoint, names: list[tuple[str, str]]) -> list[tuple[str, str]]:
    """Return the named tables, or all of the source, with their names at the target."""
    names = names or [(name, name) for name in list_tables(source)]
    if not names:
        raise CommandFailed(
            f"{source.url} shows no tables. An emulator may keep them apart by region and access key"
        )
    if len({new for _, new in names}) < len(names):
        raise CommandFailed("two tables would get the same name")
    return names


def _follow(
    source: Endpoint,
    target: Endpoint,
    names: Sequence[tuple[str, str]],
    flags: argparse.Namespace,
    environment: Mapping[str, str],
    out: TextIO,
    err: TextIO,
) -> int:
    # `quorate seed` imports this module, and starts faster without these.
    from cli.copying.following.options import options_of
    from cli.copying.following.running import follow, forget

    options = options_of(flags)
    if flags.forget:
        forget(target, [new for _, new in names], options, out)
        return 0
    metrics = flags.metrics or ""
    return follow(
        source, target, names, options, out, err, environment, metrics, is_plan_only=flags.plan
    )


def _copy_tables(
    source: Endpoint,
    target: Endpoint,
    names: Sequence[tuple[str, str]],
    wishes: Wishes,
    out: TextIO,
    err: TextIO,
) -> bool:
    # Check all tables before creating any.
    copies = [TableCopy(source, target, each, wishes) for each in names]
    outcomes = [each.run(out, err) for each in copies]
    return all(outcomes)


class _Applier:
    """Applies incremental exports, one after the other. Within one, no key comes twice."""

    def __init__(self, store: exports.ExportStore, target: Endpoint, wishes: Wishes) -> None:
        self._store = store
        self._target = target
        self._wishes = wishes

    def run(self, names: tuple[str, str] | None, out: TextIO, err: TextIO) -> bool:
        """Apply the exports at the place. Returns whether the target took every change."""
        store = self._store
        found = store.read(partial(exports.read_summaries, store.objects, store.only))
        for name in (name for name, summary in found.items() if summary is None):
            print(
                f"export {name} has no {exports.SUMMARY}, so it is not finished: left out", file=err
            )
        finished = {name: summary for name, summary in found.items() if summary is not None}
        chain = exports.chain_of(finished, names[0] if names else "")
        name = names[1] if names else chain[0].summary.table_name
        table = describe(self._target, name)
        if table is None:
            raise CommandFailed(
                f"there is no table {name} at {self._target.url}: import the full export first"
            )
        keys = keys_of(table)
        files = [
            store.read(partial(exports.data_files, store.objects, each.export_id, each.summary))
            for each in chain
        ]
        writer = Writer(self._target, name, list(keys), self._wishes.rate, err)
        for export, its_files in zip(chain, files, strict=True):
            writer.write_all(self._requests(export, its_files, keys), self._wishes.parallel)
        refused = f", {writer.refused} REFUSED" if writer.refused else ""
        print(
            f"{name}: {writer.written} changes applied{refused}; it is as of {chain[-1].until}",
            file=out,
        )
        return not writer.refused

    def _requests(
        self, export: exports.Increment, files: Sequence[exports.DataFile], keys: Mapping[str, str]
    ) -> Iterator[msgspec.Raw]:
        for file in files:
            with self._store.read(partial(exports.fetch, self._store.objects, file)) as data:
                for change in exports.changes(data, file, export.summary.output_format):
                    found = {name: "".join(value) for name, value in change.keys.items()}
                    if found != keys:
                        raise CommandFailed(
                            f"the export has the keys {found}, and the table {dict(keys)}"
                        )
                    yield exports.request_of(change)
