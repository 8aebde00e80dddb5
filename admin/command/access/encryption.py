"""`quorate encryption`: shows how far disks and backups are encrypted, switches that on, and rotates its keys."""

import argparse
import json
import time
from typing import Final, TextIO

from admin.command.asked import find_admin
from admin.command.connection import AdminTarget
from admin.command.partitions import Failed, ask_admin
from admin.command.status import describe_encryption
from admin.command.terminal import plain
from proto import admin_pb2

TIMEOUT_S: Final = 30.0
POLL_S: Final = 0.5


def run_encryption(flags: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Do what `flags.action` names, and print the state afterwards; return the exit code."""
    admin, _ = find_admin(flags)
    try:
        state = (
            _fetch(admin)
            if flags.action == "status"
            else _change(admin, flags.action, flags.timeout, err)
        )
    except Failed as error:
        print(f"quorate: {error}", file=err)
        return 1
    except KeyboardInterrupt:
        return 1
    print(
        json.dumps(plain(state), indent=2) if flags.json else "\n".join(describe_encryption(state)),
        file=out,
    )
    return 0


def _fetch(admin: AdminTarget) -> admin_pb2.EncryptionState:
    request = admin_pb2.DescribeEncryptionRequest()
    state: admin_pb2.EncryptionState = ask_admin(
        admin, lambda stub: stub.DescribeEncryption(request, timeout=TIMEOUT_S)
    )
    return state


def _change(
    admin: AdminTarget, action: str, timeout_s: float, err: TextIO
) -> admin_pb2.EncryptionState:
    request = admin_pb2.ChangeEncryptionRequest(
        switches_on=action == "on", rotates=action == "rotate"
    )
    begun = ask_admin(admin, lambda stub: stub.ChangeEncryption(request, timeout=TIMEOUT_S))
    told: list[str] = []
    while True:
        state = _fetch(admin)
        # Another admin behind the same address may not have seen the change yet.
        if not state.work and (state.is_on, state.generation) >= (begun.is_on, begun.generation):
            return state
        if timeout_s <= 0:
            raise Failed(f"the work goes on in the background: {'; '.join(state.work)}")
        lines = [*state.work, *state.troubles]
        for line in lines:
            if line not in told:
                print(line, file=err, flush=True)
        told = lines
        time.sleep(POLL_S)
        timeout_s -= POLL_S
