"""Fetches and prints the account of keys. Every command that calls a key removable does it with these lines."""

from collections.abc import Iterable, Iterator
from typing import Final

from cli.connecting.connection import AdminTarget
from cli.operating.partitions import ask_admin
from datamodel.wording import NAMES_SHOWN_MAX
from proto import admin_pb2

WAIT_S: Final = 20.0
"""How long the admin may read the backup store for a command that has no --timeout."""
ASKING_S: Final = 60.0
"""How much longer the admin may take for all else. Each silent node or region costs it a timeout."""


def fetch_with_keys(admin: AdminTarget, wait_s: float = WAIT_S) -> admin_pb2.EncryptionState:
    """Return the state of encryption with the account of keys."""
    request = admin_pb2.DescribeEncryptionRequest(lists_keys=True, wait_s=wait_s)
    state: admin_pb2.EncryptionState = ask_admin(
        admin, lambda stub: stub.DescribeEncryption(request, timeout=wait_s + ASKING_S)
    )
    return state


def describe_keys(accounts: Iterable[admin_pb2.KeyAccount]) -> Iterator[str]:
    """Yield, for each key, a line with its verdict, and below that its needs or the reasons to keep it."""
    for account in accounts:
        name = f"{'master' if account.is_master_key else 'KMS'} key {account.id}"
        if account.can_be_removed and account.is_master_key:
            yield f"{name} can be removed"
        elif account.can_be_removed:
            yield f"{name} can be removed, unless an application has encrypted with it"
        elif not account.needs:
            yield f"{name} must be kept for now:"
            yield from (f"  {reason}" for reason in account.doubts)
        else:
            is_lacking = account.is_master_key and not account.is_given
            yield f"{name}{', WHICH THIS ADMIN LACKS,' * is_lacking} is needed by:"
            yield from (f"  {each.kind}: {_names(each)}" for each in account.needs)


def _names(needs: admin_pb2.KeyNeeds) -> str:
    more = needs.count - NAMES_SHOWN_MAX
    return ", ".join(needs.names[:NAMES_SHOWN_MAX]) + f" and {more} more" * (more > 0)
