"""What the user has chosen to sign with wins over a root key at hand, for admins and endpoints alike."""

import argparse
import os
import threading

import pytest

from cli.base.failures import CommandFailed
from cli.client.choosing import endpoint_of
from cli.connecting.connection import find_key
from runtime.process.key_files import BadKey


def _profile(name, key_id):
    return f"[{name}]\naws_access_key_id = {key_id}\naws_secret_access_key = s\n"


@pytest.fixture(params=["admin", "endpoint"])
def signer(request, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    (tmp_path / ".aws").mkdir()
    files = {
        "root.key": _profile("default", "ROOT"),
        "app.key": _profile("default", "APP"),
        "named.key": _profile("other", "OTHER"),
        "with-key": _profile("default", "CONFIGURED"),
        "with-region": "[default]\nregion = eu-west-1\n",
        ".aws/credentials": _profile("default", "USUAL") + _profile("reader", "READER"),
        ".aws/config": "[profile work]\nsso_session = work\n",
    }
    for name, text in files.items():
        (tmp_path / name).write_text(text)

    def signer(variables, root="root.key"):
        given = {"HOME": str(tmp_path), "QUORATE_ROOT_KEY_FILE": root, **variables}
        if request.param == "admin":
            key, _ = find_key(argparse.Namespace(credentials=None), given, None)
            return key.key(0).key_id if key else "test"
        where = "", "http://127.0.0.1:1", "us-east-1", None
        return endpoint_of(*where, given, threading.Event(), root_files=[root]).key().key_id

    return signer


@pytest.mark.parametrize(
    ("variables", "key_id"),
    [
        ({}, "ROOT"),
        ({"AWS_PROFILE": ""}, "ROOT"),
        ({"AWS_SHARED_CREDENTIALS_FILE": os.devnull}, "ROOT"),
        ({"AWS_CONFIG_FILE": "with-region"}, "ROOT"),
        ({"AWS_PROFILE": "reader"}, "READER"),
        ({"AWS_PROFILE": "default"}, "USUAL"),
        ({"AWS_DEFAULT_PROFILE": "reader"}, "READER"),
        ({"AWS_SHARED_CREDENTIALS_FILE": "app.key"}, "APP"),
        ({"AWS_CONFIG_FILE": "with-key"}, "USUAL"),  # as in the SDK, the file of keys comes first
    ],
)
def test_the_root_key_signs_only_if_nothing_is_chosen(signer, variables, key_id):
    assert signer(variables) == key_id


@pytest.mark.parametrize(
    ("variables", "said"),
    [
        ({"AWS_PROFILE": "raeder"}, "profile raeder.*unset AWS_PROFILE"),
        ({"AWS_PROFILE": "work"}, "only with --profile.*unset AWS_PROFILE"),
        ({"AWS_SHARED_CREDENTIALS_FILE": "ap.key"}, "ap.key.*unset AWS_SHARED_CREDENTIALS_FILE"),
        ({"AWS_SHARED_CREDENTIALS_FILE": "named.key"}, "named.key"),
        ({"AWS_ACCESS_KEY_ID": "HALF"}, "set both"),
    ],
)
def test_a_choice_that_cannot_be_used_never_becomes_root(signer, variables, said):
    with pytest.raises((BadKey, CommandFailed), match=said):
        signer(variables)
    assert signer(variables, root="an-open-cluster-has-none") == "test"
