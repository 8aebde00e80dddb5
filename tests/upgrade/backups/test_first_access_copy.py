"""The first version of a store's copy of identities and policies. The file is never generated again."""

import json
from pathlib import Path

from admin.control.cluster_backups.stored import AccessCopy
from catalog.identities.rows import secret_context
from runtime.access.secret_cipher import MasterKey, open_under
from runtime.archive.formats import decode_document


def test_users_keys_and_policies_are_read():
    data = (Path(__file__).with_name("stored") / "access-1").read_bytes()
    copy = decode_document(data, AccessCopy, "access")
    assert (copy.version, copy.account_id, copy.auth_mode, copy.is_encrypted) == (
        1,
        "0" * 12,
        "open",
        False,
    )

    (user,), (key,) = copy.identities.users, copy.identities.keys
    master = MasterKey.from_text("o" * 44)
    secret = open_under(copy.identities.keyring, master, key.sealed_secret, secret_context(key))
    assert (user.name, key.user_id, secret) == ("alice", user.id, b"her secret")
    (alias,) = copy.kms.aliases
    assert (alias.name, copy.kms_key_ids) == ("alias/shop", (alias.key_id,))

    tables = {each.name: each.attachments for each in copy.tables if each.has_items}
    (statement,) = json.loads(tables["orders"].policy.document)["Statement"]
    assert (statement["Effect"], tables["orders"].recovery_days, tables["plain"].policy) == (
        "Deny",
        7,
        None,
    )
    assert copy.services == (("alarm", "on"),)
