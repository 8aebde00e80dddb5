"""`quorate encryption`: shows how far encryption is and what needs each key; switches it on; rotates keys."""

import argparse
import json
import time
from operator import methodcaller
from typing import Final, TextIO

from cli.access.key_account import WAIT_S, describe_keys, fetch_with_keys
from cli.base.consent import demand_consent
from cli.base.failures import EXIT_INCOMPLETE
from cli.base.terminal import plain
from cli.connecting.connection import AdminTarget
from cli.connecting.flags import find_admin
from cli.operating.partitions import Failed, ask_admin
from cli.operating.status import describe_encryption
from datamodel.wording import some
from proto import admin_pb2

TIMEOUT_S: Final = 30.0
"""Timeout of one call to an admin. It exceeds the time for which the admin reads the backup store by default."""
CHANGE_TIMEOUT_S: Final = 3600.0
"""How long the command follows a change without `--timeout`. All data is rewritten, so it is long. The change
goes on when the command ends."""
POLL_S: Final = 0.5
"""Seconds between requests for the progress. The admin answers from memory, so they can be frequent."""


def run_encryption(flags: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Do what `flags.action` names, and print the state afterwards; return the exit code."""
    return run_at(find_admin(flags)[0], flags, out, err)


def run_at(admin: AdminTarget, flags: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Do the same at an admin that has been found."""
    try:
        if flags.action == "allow-scans":
            _allow_scans(admin, flags, err)
            state = _fetch(admin)
        else:
            if flags.action != "status":
                timeout_s = CHANGE_TIMEOUT_S if flags.timeout is None else flags.timeout
                _change(admin, flags.action, timeout_s, err)
            state = fetch_with_keys(admin, flags.timeout or WAIT_S)
    except Failed as error:
        print(f"quorate: {error}", file=err)
        return 1
    except KeyboardInterrupt:
        print("quorate: interrupted", file=err)
        return 1
    lines = [*describe_encryption(state), *describe_keys(state.keys)]
    print(json.dumps(plain(state), indent=2) if flags.json else "\n".join(lines), file=out)
    return EXIT_INCOMPLETE if flags.action in ("on", "rotate") and state.troubles else 0


def _fetch(admin: AdminTarget) -> admin_pb2.EncryptionState:
    request = admin_pb2.DescribeEncryptionRequest()
    state: admin_pb2.EncryptionState = ask_admin(
        admin, lambda stub: stub.DescribeEncryption(request, timeout=TIMEOUT_S)
    )
    return state


def _allow_scans(admin: AdminTarget, flags: argparse.Namespace, err: TextIO) -> None:
    loss = (
        f"From now on, a Scan or a Query of a global index that began before the conversion of "
        f"{some(flags.tables)} would miss and repeat items without an error. So none may still run, and no program "
        "may have kept a position of one"
    )
    demand_consent(loss, "--yes", err, is_given=flags.yes)
    for name in flags.tables:
        request = admin_pb2.AllowScansRequest(table_name=name)
        ask_admin(admin, methodcaller("AllowScans", request, timeout=TIMEOUT_S))


def _change(admin: AdminTarget, action: str, timeout_s: float, err: TextIO) -> None:
    request = admin_pb2.ChangeEncryptionRequest(
        switches_on=action == "on", rotates=action == "rotate"
    )
    begun = ask_admin(admin, lambda stub: stub.ChangeEncryption(request, timeout=TIMEOUT_S))
    told: list[str] = []
    while True:
        state = _fetch(admin)
        # Another admin behind the same address may not have seen the change yet.
        if not state.work and (state.is_on, state.generation) >= (begun.is_on, begun.generation):
            return
        if timeout_s <= 0:
            raise Failed(f"the work goes on in the background: {'; '.join(state.work)}")
        lines = [*state.work, *state.troubles]
        for line in lines:
            if line not in told:
                print(line, file=err, flush=True)
        told = lines
        time.sleep(POLL_S)
        timeout_s -= POLL_S
