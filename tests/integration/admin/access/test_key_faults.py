"""Founding and master key rotation lose no secret and make one root key, under crashes and lost answers."""

import inspect
import sys
import textwrap

import pytest

from admin.control.access.root_key import RootKeys
from admin.control.access.rotation import Rotation
from router.services.kms.calls import KmsCall
from runtime.access.secret_cipher import SecretCipher
from tests.unit.admin.access.world import Violation, run_seed

MARK = "await self._identities.change(lambda draft: draft.put(Founding()))\n    "
BUGS = {
    "founds again": (
        RootKeys._plan_founding,
        "if self.founding is not None",
        "if False",
        "two root keys",
    ),
    "decides outside the change": (
        RootKeys.found,
        "await self._identities.change(self._plan_founding)",
        "key = new_access_key(self._random_bytes); self.founding or await self._identities.change("
        "lambda draft: (self._put(draft, key), draft.put(Founding(undelivered=key.key_id))))",
        "two root keys",
    ),
    "marks before it delivers": (RootKeys.deliver, "if (key :=", MARK + "if (key :=", "operator"),
    "delivers before it writes": (
        RootKeys._plan_founding,
        "self._put(draft, generated)",
        "self._put(draft, generated); self._deliver.__self__.world.delivered.add(generated)",
        "operator",
    ),
    "overwrites the keyring": (
        SecretCipher.committed_keyring,
        "[insert(keyring)]",
        "[RowWrite(__import__('msgspec').structs.replace(insert(keyring).action, condition=None), keyring)]",
        "secret is lost",
    ),
    "forgets the old data keys": (
        SecretCipher.rotated,
        "[*keys,",
        "[*(bytes(32) for _ in keys),",
        "is lost",
    ),
    "retires without sealing again": (
        Rotation.reconcile,
        "await self._reencrypt(keyring)",
        "pass",
        "secret is lost",
    ),
    "takes an attempt for success": (
        Rotation._reencrypt,
        "if not await",
        "self._reencrypted_for = keyring.active\n        with suppress(Exception):\n          if not await",
        "secret is lost",
    ),
    "leaves KMS keys under the old master key": (
        Rotation._activate,
        "await self._kms.rewrap(keyring)",
        "pass",
        "KMS key is lost",
    ),
    "stores key material whatever the master key is by then": (
        KmsCall.new_material,
        "self.writes.append(unchanged(keyring))",
        "pass",
        "KMS key is lost",
    ),
    "retires while sessions last": (
        Rotation._retire,
        "RETIRE_AFTER_S",
        "12 * 3600",
        "session is lost",
    ),
}


@pytest.mark.parametrize("seed", range(8))
def test_no_secret_is_lost_and_there_is_one_root_key(seed):
    assert run_seed(seed)["writes"] >= 10


def plant(bug, monkeypatch):
    method, right, wrong, _ = BUGS[bug]
    source = textwrap.dedent(inspect.getsource(method))
    assert source.count(right) == 1
    names = dict(vars(sys.modules[method.__module__]))
    exec(source.replace(right, wrong), names)
    owner, name = method.__qualname__.split(".")
    monkeypatch.setattr(names[owner], name, names[name])


@pytest.mark.parametrize("bug", BUGS)
def test_planted_bug_is_found(bug, monkeypatch):
    plant(bug, monkeypatch)
    with pytest.raises(Violation, match=BUGS[bug][-1]):
        list(map(run_seed, range(100)))
