"""Runs `quorate seed`: compares the files with the cluster, creates tables, and writes items."""

import argparse
import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing
from functools import cache, partial
from typing import Any, Final, TextIO

import msgspec

from cli.base.collecting import collecting_rarely
from cli.base.consent import demand_consent
from cli.base.failures import CommandFailed
from cli.base.messages import tell
from cli.base.signals import EXIT_INTERRUPTED, interruptible
from cli.client.choosing import announce_writes, connect
from cli.client.definitions import Members, keys_of, left_behind
from cli.client.endpoints import Endpoint, Refused
from cli.client.moves import confirm_write
from cli.client.staging import is_masked
from cli.client.tables import (
    await_table,
    describe,
    expired_share,
    has_items,
    has_recovery,
    time_to_live,
)
from cli.client.writing import Writer, delete_request, put_request
from cli.connecting.credentials import region_of
from cli.seeding.existing import lacking, overwriting
from cli.seeding.protection import Protection, protection_of
from cli.seeding.reading import read_seed
from cli.seeding.seed import Seed, lacks_key, step_of
from cli.templates.contents import Step
from cli.templates.errors import SeedError
from cli.templates.inputs import Inputs, parameters_of
from datamodel.plurals import counted
from runtime.settings.general import ACCOUNT_ID, REGION

SEED_BYTES_MAX: Final = 512 << 20
"""Maximum size of all files together, uncompressed. A seed is read into memory before any write."""
PARALLEL: Final = 8
"""Number of batches written concurrently."""
EXIT_INCOMPLETE: Final = 4
"""The exit code of a run that is done, except for something in the files that it names."""

_Protections = dict[str, Protection]


def run_seed(
    flags: argparse.Namespace, environment: Mapping[str, str], out: TextIO, err: TextIO
) -> int:
    """Do what the flags say; returns the exit code: 0 if everything arrived."""

    def read(
        region: str, account_id: str, exists: Callable[[str], bool]
    ) -> tuple[Seed, _Protections]:
        parameters = parameters_of(flags.parameter, partial(tell, err))
        inputs = Inputs(region, account_id, parameters, "--parameter", environment)
        with collecting_rarely():
            seed = read_seed(flags.paths, inputs, SEED_BYTES_MAX, exists)
        return seed, _protect(seed, inputs, flags.leave_out)

    try:
        check_target(flags)
        if flags.dry_run:
            region = flags.region or region_of(environment) or REGION.default
            seed, protections = read(region, ACCOUNT_ID.default, lambda _: True)
            _demand_protection(seed, protections, lambda _: None, flags, err)
            _print_requests(seed, out)
        else:
            target, account_id = connect(flags, environment, err)
            with interruptible(), closing(target):
                look_up = cache(partial(_look_up, target))
                seed, protections = read(
                    target.region, account_id, lambda name: look_up(name) is not None
                )
                if not _load(seed, protections, target, look_up, flags, out, err):
                    return 1
    except (SeedError, CommandFailed) as error:
        print(f"quorate: cannot seed: {error}", file=err)
        return 1
    except KeyboardInterrupt:
        tell(err, "interrupted; what was written stays")
        return EXIT_INTERRUPTED
    if seed.gaps or (seed.warnings and not (seed.tables or seed.expiries or seed.items)):
        tell(err, "done, except for what is named above")
        return EXIT_INCOMPLETE
    return 0


def check_target(flags: argparse.Namespace) -> None:
    """Refuse an empty URL, as a shell makes it of a variable that is not set. It would mean the local cluster."""
    if flags.endpoint_url == "":
        raise CommandFailed(
            "the URL of --to, or of its variable, is empty: give one, or leave it out"
        )


def _protect(seed: Seed, inputs: Inputs, waived: Sequence[str]) -> _Protections:
    """Add to each CreateTable what protects its table, and return all that does."""
    found = {name: protection_of(it, seed, inputs, waived) for name, it in seed.definitions.items()}
    seed.tables = [
        step_of(it.place, it.table, found[it.table].creation() | json.loads(it.body))
        for it in seed.tables
    ]
    # Reading the protections may have added to the parts' warnings.
    later = (each for part in seed.parts for each in part.warnings)
    seed.warnings = list(dict.fromkeys((*seed.warnings, *later)))
    return found


def _demand_protection(
    seed: Seed,
    protections: _Protections,
    lacks_of: Callable[[str], Iterable[str] | None],
    flags: argparse.Namespace,
    err: TextIO,
) -> None:
    """Go on only with the protection of the files, or with consent. Then print the warnings, which hold now.

    `lacks_of` returns the kinds that an existing table lacks, and None for a table that will be created.
    """
    problems: dict[str, str] = {}
    for name, protection in protections.items():
        if (lacks := lacks_of(name)) is None:
            is_sent = "ResourcePolicy" in seed.definitions[name].request
            lacks = protection.wanted.keys() & (
                {"replicas"} if is_sent else {"replicas", "policies"}
            )
            way = "which only `quorate apply` sets: run that first, and then seed with --if-exists write"
        else:
            way = "which the existing table lacks: `quorate apply` sets that"
        for kind in sorted(lacks):
            problems.setdefault(kind, f"the files give {name} {kind}, {way}")
        for kind, reason in protection.unknown.items():
            problems.setdefault(kind, reason)
    if problems:
        waivers = " ".join(f"--leave-out {kind}" for kind in problems)
        loss = f"{'; '.join(problems.values())}. The items would lack that protection"
        demand_consent(loss, waivers, err, is_given=False)
    for warning in seed.warnings:
        tell(err, warning)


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
    protections: _Protections,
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
        deletes = sum(step.is_delete for name in existing for step in items[name])
        loss = f", which also deletes the items under {counted(deletes, 'key')}" if deletes else ""
        raise CommandFailed(
            f"{target.url} already has {', '.join(taken)}, so nothing was changed: "
            f"give --if-exists skip or --if-exists write{loss}"
        )
    # An existing table keeps its settings, which `quorate apply` may have given it.
    kept = {each for name in taken for each in seed.definitions[name].left_to_apply}
    seed.warnings = [each for each in seed.warnings if each not in kept]
    skipped = taken if flags.if_exists == "skip" else []
    keys = {
        name: _keys(defined.get(name), existing.get(name)) for name in items if name not in skipped
    }
    writes = {name: _last_of_each_key(items[name], keys[name]) for name in keys}
    protections = {name: each for name, each in protections.items() if name not in skipped}

    def lacks_of(name: str) -> Iterable[str] | None:
        return lacking(target, existing[name], protections[name]) if name in existing else None

    _demand_protection(seed, protections, lacks_of, flags, err)
    if writes:
        announce_writes(target, flags, err)
    for name in (name for name in writes if name in existing):
        if any(not step.is_delete for step in writes[name]) and is_masked(target, existing[name]):
            loss = f"{name} is a masked copy, and nothing masks the items of these files"
            demand_consent(loss, f"--masked {name}", err, is_given=name in flags.masked)
        if writes[name] or name in expiries:
            confirm_write(target, existing[name], err, is_meant=flags.write_to_follower)
        if name in expiries:
            _demand_expiry(target, expiries[name], flags, err)
        if flags.if_exists != "write":
            writes[name] = _without_overwriting(target, writes[name], keys[name], flags, out, err)
    # A table whose key the cluster lacks is refused, so those with a key come first.
    for name in sorted(
        (it for it in defined if it not in existing),
        key=lambda it: "encryption" not in protections[it].wanted,
    ):
        _create(target, defined[name], flags, err)
        print(f"{name}: created", file=out, flush=True)
    for name in taken:
        what = (
            "left as it is"
            if name in skipped
            else "its keys, indexes and stream are left as they are"
        )
        print(f"{name}: exists; {what}", file=out)
        for feature in left_behind(json.loads(defined[name].body), existing[name]):
            print(f"{name}: lacks {feature}", file=out)
    is_whole = True
    for name, steps in writes.items():
        _await_indexes(target, name)
        if name in protections and (recovery := protections[name].wanted.get("recovery")):
            _start_recovery(target, name, recovery, out)
        if (expiry := expiries.get(name)) is not None and _differs(target, expiry):
            _send(target, "UpdateTimeToLive", expiry)
            print(f"{name}: time to live set", file=out)
        # No two steps have one key, so their order does not matter.
        for is_delete, request_of, noun, done in (
            (False, put_request, "item", "written"),
            (True, delete_request, "key", "deleted"),
        ):
            if bodies := [step.body for step in steps if step.is_delete == is_delete]:
                writer = Writer(target, name, list(keys[name]), None, err)
                writer.write_all(map(request_of, bodies), PARALLEL)
                refused = f", {writer.refused} REFUSED" if writer.refused else ""
                count = counted(writer.written, noun)
                print(f"{name}: {count} {done}{refused}", file=out, flush=True)
                is_whole &= not writer.refused
    return is_whole


def _demand_expiry(target: Endpoint, expiry: Step, flags: argparse.Namespace, err: TextIO) -> None:
    """Go on only with consent if a request lets the items of a table expire that has some."""
    wanted, name = json.loads(expiry.body)["TimeToLiveSpecification"], expiry.table
    is_on = isinstance(wanted, dict) and wanted.get("Enabled")
    if (
        is_on
        and name not in flags.accept_loss
        and _differs(target, expiry)
        and has_items(target, name)
    ):
        attribute = str(wanted.get("AttributeName"))
        share = expired_share(target, name, attribute)
        loss = (
            f"time to live would delete the items of {name} whose {attribute} has passed ({share})"
        )
        demand_consent(loss, f"--accept-loss {name}", err, is_given=False)


def _without_overwriting(
    target: Endpoint,
    steps: list[Step],
    keys: Mapping[str, str],
    flags: argparse.Namespace,
    out: TextIO,
    err: TextIO,
) -> list[Step]:
    """Return the writes to send to an existing table. One that changes an item is skipped, or needs consent."""
    try:
        taken = dict.fromkeys(overwriting(target, steps, keys))
    except Refused as refusal:
        if refusal.code != "AccessDeniedException":
            raise
        loss = f"this key may not read {steps[0].table}, so the seed may overwrite or delete items there"
    else:
        if not taken:
            return steps
        if flags.if_exists == "skip":
            print(f"{steps[0].table}: {counted(len(taken), 'item')} left as found", file=out)
            return [step for step in steps if step not in taken]
        loss = (
            f"the seed would overwrite or delete {counted(len(taken), 'item')} that {steps[0].table} has,"
            f" as with {next(iter(taken)).place}"
        )
        if deletes := [step for step in taken if step.is_delete]:
            loss += f"; it would delete {len(deletes)} of them, as with {deletes[0].place}"
    demand_consent(loss, "--if-exists write", err, is_given=False)
    return steps


def _create(target: Endpoint, step: Step, flags: argparse.Namespace, err: TextIO) -> None:
    try:
        _send(target, "CreateTable", step)
    except SeedError as error:
        if not lacks_key(str(error)):
            raise
        request = json.loads(step.body)
        loss = (
            f"there is no KMS key {request['SSESpecification']['KMSMasterKeyId']!r}; unless you create it,"
            f" {step.table} gets the AWS managed key"
        )
        is_given = "encryption" in flags.leave_out
        demand_consent(loss, "--leave-out encryption", err, is_given=is_given)
        request["SSESpecification"] = {"Enabled": True}
        _send(target, "CreateTable", step_of(step.place, step.table, request))


def _start_recovery(target: Endpoint, name: str, specification: Members, out: TextIO) -> None:
    try:
        if not has_recovery(target, name):
            request = {"TableName": name, "PointInTimeRecoverySpecification": specification}
            target.call("UpdateContinuousBackups", request)
            print(f"{name}: point-in-time recovery set", file=out)
    except Refused as refusal:
        raise CommandFailed(
            f"{name} gets no point-in-time recovery, and so no items: {refusal.reason}. To go on without"
            " it, give --if-exists write --leave-out recovery"
        ) from None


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
        members = msgspec.json.decode(step.body, type=dict[str, msgspec.Raw])
        item = {name: msgspec.json.decode(members[name]) for name in keys if name in members}
        for name, kind in keys.items():
            if kind not in item.get(name, ()):
                found = f"one of type {next(iter(item[name]))}" if name in item else "none"
                raise SeedError(
                    step.place, f"the key {name!r} needs a value of type {kind}; found {found}"
                )
        if step.is_delete and (others := members.keys() - keys.keys()):
            raise SeedError(
                step.place, f"the key to delete has {min(others)!r}, which is no key attribute"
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
