"""`quorate auth remove-master-key`: demands the cluster's proof, and moves the key to a file of retired keys.

No key is destroyed, even with the proof: a cluster knows nothing of copies of its disks, or of other stores.
"""

import argparse
import os
from pathlib import Path
from typing import TextIO

from cli.access.key_account import describe_keys, fetch_with_keys
from cli.base.consent import demand_consent
from cli.base.failures import CommandFailed
from cli.connecting.connection import AdminTarget
from cli.connecting.flags import find_admin
from cli.operating.partitions import Failed
from cli.up.cluster_file import NoCluster
from cli.up.held_nodes import held_nodes
from runtime import system
from runtime.encryption.needs import Kind
from runtime.process.access import master_key_of
from runtime.process.key_files import check_retirement, read_master_keys, retire_master_key


def remove_master_key(flags: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Do what the flags say, and return the exit code. Raises what `cli.main` reports."""
    ids = check_retirement(flags.file, flags.key_id, _id_of)
    admin = _admin_of(flags)
    keys = map(master_key_of, read_master_keys(flags.file))
    is_read_only = all(each.is_read_only for each in keys if each.key_id == flags.key_id)
    if admin is not None:
        _demand_proof(admin, ids, flags, err, is_read_only=is_read_only)
    elif not is_read_only and _may_have_nodes(flags.file.resolve().parent):
        demand_consent(
            f"{flags.file} lies beside data that may need the key, and `quorate local` cannot be asked",
            "--without-proof",
            err,
            is_given=flags.without_proof,
        )
    retired = retire_master_key(flags.file, flags.key_id, _id_of)
    unasked = "; no cluster was found to ask" * (admin is None)
    print(
        f"quorate: moved the master key {flags.key_id} from {flags.file} to {retired}{unasked}",
        file=out,
    )
    return 0


def _may_have_nodes(folder: Path) -> bool:
    try:
        return bool(system.list_matching(folder, "*", "node.json"))
    except PermissionError:
        return True


def _id_of(key: str) -> str:
    return master_key_of(key).key_id


def _admin_of(flags: argparse.Namespace) -> AdminTarget | None:
    """Return the admin of the file's cluster; None if no cluster is named, or lies here.

    A file in a data directory belongs to that cluster, wherever the command runs.
    """
    folder = flags.file.resolve().parent
    if "typed_admin" not in flags and held_nodes(folder):
        flags = argparse.Namespace(**vars(flags) | {"data_dir": folder, "typed_data_dir": True})
    try:
        return find_admin(flags)[0]
    except NoCluster:
        if _holds_data(flags.data_dir):
            raise CommandFailed(
                f"the cluster on {flags.data_dir} is stopped, and only it can tell whether it needs the key."
                " Start it, and run this command again"
            ) from None
        if "typed_data_dir" in flags or "QUORATE_DATA_DIR" in os.environ:
            raise
        return None


def _holds_data(data_dir: Path) -> bool:
    """Whether a directory has a cluster, or one for each of several regions."""
    return any(
        map(held_nodes, (data_dir, *filter(Path.is_dir, system.list_matching(data_dir, "*"))))
    )


def _demand_proof(
    admin: AdminTarget,
    ids: list[str],
    flags: argparse.Namespace,
    err: TextIO,
    *,
    is_read_only: bool,
) -> None:
    """Raise `CommandFailed` unless the cluster has one of the file's `ids`, and can do without the key."""
    try:
        accounts = {each.id: each for each in fetch_with_keys(admin, flags.timeout).keys}
    except Failed as error:
        raise CommandFailed(f"{error}. The key stays, since the cluster may need it") from None
    if not any(accounts[each].is_given for each in ids if each in accounts):
        raise CommandFailed(
            f"the cluster at {admin} has no key of {flags.file}: name that file's cluster with --admin or"
            " --data-dir"
        )
    # The account lists every key that is needed or given. So a key that it lacks has left the admin's file already.
    account = accounts.get(flags.key_id)
    if account is None or account.can_be_removed:
        return
    kinds = {each.kind for each in account.needs}
    # Such a key is another cluster's to keep. This one needs it only if it was marked after a rotation to it.
    if is_read_only and kinds <= {Kind.OTHER_CLUSTER, Kind.REGION}:
        return
    print(*describe_keys([account]), sep="\n", file=err)
    if Kind.KEYRING in kinds:
        raise CommandFailed(
            f"the cluster still uses the master key {account.id}: run `quorate auth rotate-master-key` first"
        )
    if kinds:
        raise CommandFailed(
            f"the master key {account.id} stays until nothing needs it. Cluster backups from before a rotation"
            " need it until you delete them"
        )
    demand_consent(
        f"the cluster cannot prove that nothing needs the master key {account.id}, and whatever does becomes"
        " unreadable",
        "--without-proof",
        err,
        is_given=flags.without_proof,
    )
