"""The commands of `quorate auth` that ask an admin: status, mode and master key rotation."""

import argparse
import json
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Final, TextIO

from catalog.access_rows import AuthMode
from cli.access.key_account import describe_keys, fetch_with_keys
from cli.base.failures import EXIT_INCOMPLETE
from cli.base.terminal import plain
from cli.connecting.connection import AdminTarget, flag_value
from cli.connecting.flags import find_admin
from cli.operating.partitions import Failed, ask_admin
from cli.operating.status import describe_mode
from cli.up.certificates import close_links
from cli.up.cluster_file import ClusterFile
from proto import admin_pb2
from runtime.settings import access as access_settings
from runtime.settings import general as settings

TIMEOUT_S: Final = 30.0
POLL_S: Final = 0.5


def run_auth(flags: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Do what `flags.action` names, and print the state afterwards; return the exit code."""
    return run_at(*find_admin(flags), flags, out, err)


def run_at(
    admin: AdminTarget,
    cluster: ClusterFile | None,
    flags: argparse.Namespace,
    out: TextIO,
    err: TextIO,
) -> int:
    """Do the same at an admin that has been found."""
    try:
        if flags.action == "mode":
            state = _set_mode(admin, cluster, flags.mode)
        elif flags.action == "rotate-master-key":
            state = _rotate(admin, flags.end_sessions, flags.to_key, flags.timeout, err)
        else:
            state = _fetch(admin)
        keys = [] if flags.json or flags.action == "mode" else _other_master_keys(admin, state)
    except Failed as error:
        print(f"quorate: {error}", file=err)
        return 1
    except KeyboardInterrupt:
        print("quorate: interrupted", file=err)
        return 1
    lines = [*_lines(state), *keys]
    print(json.dumps(plain(state), indent=2) if flags.json else "\n".join(lines), file=out)
    if flags.action == "mode" and state.mode != flags.mode:
        why = "has --auth" if state.is_set_by_flag else "listens beyond loopback without --insecure"
        print(
            f"quorate: {flags.mode} is stored, but has no effect on a process that {why}", file=err
        )
        return 1
    if flags.action == "mode" and state.root_key_ids and flags.mode == AuthMode.REPORT:
        output = flag_value(
            None if cluster is None else cluster.first("admin"),
            access_settings.ROOT_KEY_OUTPUT.flag,
        )
        where = output or "the acting admin's output"
        print(f"quorate: unless you have given the root key, it is in {where}", file=err)
    if flags.action == "mode" and flags.mode == AuthMode.ENFORCE:
        print(
            "quorate: review these; anybody could create them before the cluster enforced", file=err
        )
        if cluster is not None and admin.certificates is None and not close_links(flags.data_dir):
            print(
                "quorate: its storage nodes serve anybody until you restart `quorate up`", file=err
            )
            return EXIT_INCOMPLETE
    is_rotation = flags.action == "rotate-master-key"
    return EXIT_INCOMPLETE if is_rotation and state.needed_master_key_ids else 0


def _fetch(admin: AdminTarget) -> admin_pb2.AccessState:
    request = admin_pb2.DescribeAccessRequest()
    state: admin_pb2.AccessState = ask_admin(
        admin, lambda stub: stub.DescribeAccess(request, timeout=TIMEOUT_S)
    )
    return state


def _other_master_keys(admin: AdminTarget, state: admin_pb2.AccessState) -> list[str]:
    """Return the lines of the account of keys about the master keys that the admin has beside the cluster's."""
    others = set(state.given_master_key_ids) - {state.master_key_id}
    if not others or not state.master_key_id or state.is_rotating:
        return []
    try:
        accounts = fetch_with_keys(admin).keys
    except Failed as error:  # the caller may be allowed the one call and not the other
        return [f"keep the other master keys, since `quorate encryption` fails: {error}"]
    return list(describe_keys(each for each in accounts if each.id in others))


def _set_mode(admin: AdminTarget, cluster: ClusterFile | None, mode: str) -> admin_pb2.AccessState:
    if (
        mode == AuthMode.ENFORCE
        and cluster is not None
        and flag_value(cluster.first("admin"), settings.REGION_ENDPOINTS.flag)
        and not flag_value(cluster.first("router"), settings.REGION_LISTEN.flag)
    ):
        raise Failed(
            "enforcing would cut other regions off, since they use the clients' port: "
            "start `quorate up --regions` with --auth enforce, or give --region-listen"
        )
    request = admin_pb2.SetAuthModeRequest(mode=mode, closes_links=cluster is not None)
    state: admin_pb2.AccessState = ask_admin(
        admin, lambda stub: stub.SetAuthMode(request, timeout=TIMEOUT_S)
    )
    return state


def _rotate(
    admin: AdminTarget, ends_sessions: bool, key_id: str, timeout_s: float, err: TextIO
) -> admin_pb2.AccessState:
    request = admin_pb2.RotateMasterKeyRequest(ends_sessions=ends_sessions, key_id=key_id)
    answer = ask_admin(admin, lambda stub: stub.RotateMasterKey(request, timeout=TIMEOUT_S))
    if ends_sessions and not answer.has_begun:
        print(
            "quorate: ending sessions; the master key stays, since there is no newer one", file=err
        )
    has_begun = answer.has_begun or ends_sessions
    if has_begun:
        time.sleep(POLL_S)  # let other admins behind the same address see the change
    state, told = _fetch(admin), ""
    if not has_begun and not state.is_rotating:
        raise Failed(
            f"the cluster has the admin's newest master key, {state.master_key_id}, already: "
            "add one with `quorate auth new-master-key FILE`"
        )
    while state.is_rotating:
        if timeout_s <= 0:
            raise Failed(f"the rotation goes on in the background: {_progress(state)}")
        if told != _progress(state):
            told = _progress(state)
            print(f"rotating: {told}", file=err, flush=True)
        time.sleep(POLL_S)
        timeout_s -= POLL_S
        state = _fetch(admin)
    return state


def _progress(state: admin_pb2.AccessState) -> str:
    if state.rotation_waits_for:
        return f"waiting for {state.rotation_waits_for} to get the master key {state.master_key_id}"
    return f"secrets to seal again: {state.secrets_to_reseal}"


def _lines(state: admin_pb2.AccessState) -> Iterator[str]:
    yield describe_mode(state)
    yield f"stored mode: {state.stored_mode or 'none'}"
    yield f"root keys: {', '.join(state.root_key_ids) or 'none'}"
    yield from state.grants
    given = ", ".join(state.given_master_key_ids) or "none"
    yield f"master key: {state.master_key_id or 'not used yet'} (this admin has {given})"
    if state.is_rotating:
        yield f"rotating: {_progress(state)}"
    elif state.needed_master_key_ids:
        needed = ", ".join(state.needed_master_key_ids)
        yield f"KMS KEYS STILL NEED these master keys; give them to every admin: {needed}"
    elif state.old_keys_end_ms:
        end = datetime.fromtimestamp(state.old_keys_end_ms / 1000, UTC)
        yield f"sessions from before the rotation count until {end:%Y-%m-%d %H:%M} UTC"
