"""Runs `quorate seed`: compares the files with the cluster, creates tables, and writes items."""

import argparse
import json
from collections.abc import Callable, Iterable, Mapping
from contextlib import closing
from functools import cache, partial
from typing import Any, Final, TextIO

from cli.base.failures import CommandFailed
from cli.base.messages import tell
from cli.base.signals import EXIT_INTERRUPTED, interruptible
from cli.client.choosing import announce_writes, connect
from cli.client.credentials import region_of
from cli.client.definitions import Members, keys_of, left_behind
from cli.client.endpoints import Endpoint, Refused
from cli.client.moves import confirm_write
from cli.client.tables import await_table, describe, time_to_live
from cli.client.writing import Writer, delete_request, put_request
from cli.seeding.errors import SeedError
from cli.seeding.reading import read_seed
from cli.seeding.seed import Seed, Step
from cli.seeding.templates.inputs import Inputs, parameters_of
from datamodel.advice.findings import counted
from runtime.settings.general import ACCOUNT_ID, REGION

SEED_BYTES_MAX: Final = 512 << 20
"""Maximum size of all files together, uncompressed. A seed is read into memory before any write."""
PARALLEL: Final = 8
"""Number of batches written concurrently."""


def run_seed(
    flags: argparse.Namespace, environment: Mapping[str, str], out: TextIO, err: TextIO
) -> int:
    """Do what the flags say; returns the exit code: 0 if everything arrived."""

    def read(region: str, account_id: str, exists: Callable[[str], bool]) -> Seed:
        parameters = parameters_of(flags.parameter, partial(tell, err))
        inputs = Inputs(region, account_id, parameters, "--parameter", environment)
        seed = read_seed(flags.paths, inputs, SEED_BYTES_MAX, exists)
        for warning in seed.warnings:
            tell(err, warning)
        return seed

    try:
        if flags.dry_run:
            region = flags.region or region_of(environment) or REGION.default
            _print_requests(read(region, ACCOUNT_ID.default, lambda _: True), out)
            return 0
        target, account_id = connect(flags, environment, err)
        with interruptible(), closing(target):
            look_up = cache(partial(_look_up, target))
            seed = read(target.region, account_id, lambda name: look_up(name) is not None)
            return 0 if _load(seed, target, look_up, flags, out, err) else 1
    except (SeedError, CommandFailed) as error:
        print(f"quorate: cannot seed: {error}", file=err)
    except KeyboardInterrupt:
        tell(err, "interrupted; what was written stays")
        return EXIT_INTERRUPTED
    return 1


def _print_requests(seed: Seed, out: TextIO) -> None:
    for table in seed.tables:
        _last_of_each_key((it for it in seed.items if it.table == table.table), _keys(table, None))
    for step in (*seed.tables, *seed.expiries):
        print(json.dumps(json.loads(step.body), sort_keys=True), file=out)
    for step in seed.items:
        request = {"Key" if step.is_delete else "Item": json.loads(step.body)}
        print(json.dumps(request | {"TableName": step.table}, sort_keys=True), file=out)


def _look_up(target: Endpoint, name: str) -> Members | None:
    try:
        return describe(target, name)
    except Refused as refusal:
        if refusal.code == "ValidationException":
            return None  # no table can have this name
        raise


def _load(
    seed: Seed,
    target: Endpoint,
    look_up: Callable[[str], Members | None],
    flags: argparse.Namespace,
    out: TextIO,
    err: TextIO,
) -> bool:
    """Load the seed; return whether the target took every item. Conflicts and wrong keys are found first."""
    defined = {step.table: step for step in seed.tables}
    expiries = {step.table: step for step in seed.expiries}
    items: dict[str, list[Step]] = {name: [] for name in (*defined, *expiries)}
    for step in seed.items:
        items.setdefault(step.table, []).append(step)
    existing = {name: table for name in items if (table := look_up(name)) is not None}
    taken = [name for name in defined if name in existing]
    if taken and flags.if_exists == "fail":
        raise CommandFailed(
            f"{target.url} already has {', '.join(taken)}, so nothing was changed: "
            "give --if-exists skip or --if-exists write"
        )
    skipped = taken if flags.if_exists == "skip" else []
    keys = {
        name: _keys(defined.get(name), existing.get(name)) for name in items if name not in skipped
    }
    writes = {name: _last_of_each_key(items[name], keys[name]) for name in keys}
    if writes:
        announce_writes(target, flags, err)
    for name, steps in writes.items():
        if name in existing and (steps or name in expiries):
            confirm_write(target, existing[name], err, is_meant=flags.write_to_follower)
    for name in (name for name in defined if name not in existing):
        try:
            _send(target, "CreateTable", defined[name])
        except SeedError as error:
            if (instead := seed.with_managed_key(defined[name], str(error))) is None:
                raise
            print(f"quorate: {instead[1]}", file=err)
            _send(target, "CreateTable", instead[0])
        print(f"{name}: created", file=out, flush=True)
    for name in taken:
        what = (
            "left as it is"
            if name in skipped
            else "its keys, indexes and stream are left as they are"
        )
        print(f"{name}: exists; {what}", file=out)
        for lacking in left_behind(json.loads(defined[name].body), existing[name]):
            print(f"{name}: lacks {lacking}", file=out)
    is_whole = True
    for name, steps in writes.items():
        _await_indexes(target, name)
        if (expiry := expiries.get(name)) is not None and _differs(target, expiry):
            _send(target, "UpdateTimeToLive", expiry)
            print(f"{name}: time to live set", file=out)
        if steps:
            writer = Writer(target, name, list(keys[name]), None, err)
            requests = ((delete_request if it.is_delete else put_request)(it.body) for it in steps)
            writer.write_all(requests, PARALLEL)
            refused = f", {writer.refused} REFUSED" if writer.refused else ""
            print(
                f"{name}: {counted(writer.written, 'item')} written{refused}", file=out, flush=True
            )
            is_whole &= not writer.refused
    return is_whole


def _keys(definition: Step | None, existing: Members | None) -> dict[str, str]:
    """The types of a table's keys by their names. Definition and existing table must agree on them."""
    if definition is None:
        assert existing is not None, "the seed has looked it up"
        return keys_of(existing)
    try:
        keys = keys_of(json.loads(definition.body))
    except (KeyError, TypeError) as error:
        problem = "KeySchema and AttributeDefinitions must be lists, and must both have each key"
        problem += f"; {error} is missing" if isinstance(error, KeyError) else ""
        raise SeedError(definition.place, problem) from None
    if existing is not None and list(keys.items()) != list(keys_of(existing).items()):
        problem = f"the existing table has the keys {keys_of(existing)}, not {keys}"
        raise SeedError(definition.place, problem)
    return keys


def _last_of_each_key(steps: Iterable[Step], keys: Mapping[str, str]) -> list[Step]:
    """Keep only the last write of each key: batches run concurrently, and none may have a key twice."""
    last: dict[tuple[Any, ...], Step] = {}
    for step in steps:
        item = json.loads(step.body)
        for name, kind in keys.items():
            if kind not in item.get(name, ()):
                found = f"one of type {next(iter(item[name]))}" if name in item else "none"
                raise SeedError(
                    step.place, f"the key {name!r} needs a value of type {kind}; found {found}"
                )
        last[tuple(item[name][kind] for name, kind in keys.items())] = step
    return list(last.values())


def _send(target: Endpoint, operation: str, step: Step) -> None:
    try:
        target.call(operation, json.loads(step.body))
    except Refused as refusal:
        # The table was not there a moment ago, so the answer to an earlier attempt was lost.
        if (operation, refusal.code) != ("CreateTable", "ResourceInUseException"):
            raise SeedError(step.place, f"{operation}: {refusal.reason}") from None


def _await_indexes(target: Endpoint, name: str) -> None:
    pauses = target.pauses()
    while any(
        index.get("IndexStatus") == "CREATING"
        for index in await_table(target, name).get("GlobalSecondaryIndexes") or ()
    ):
        pauses.wait(f"the indexes of {name} do not become ACTIVE at {target.url}")


def _differs(target: Endpoint, expiry: Step) -> bool:
    wanted, found = (
        json.loads(expiry.body)["TimeToLiveSpecification"],
        time_to_live(target, expiry.table),
    )
    is_off = isinstance(wanted, dict) and wanted.get("Enabled") is False
    return bool(found) if is_off else wanted != found
