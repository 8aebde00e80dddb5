"""A console session ends for every router when it is signed out or expires."""

from functools import partial

import pytest

from catalog.identities import console_sessions
from catalog.identities.console_sessions import SESSION_S_MAX, console_session, sign_out
from catalog.identities.rows import SignOuts
from catalog.stored_rows import stand_in_for
from datamodel.errors import ExpiredTokenError, UnrecognizedClientError
from tests.unit.router.iam.harness import NOW


def token(number, expires_s=NOW + SESSION_S_MAX, inner=""):
    return f"console:1:{number:032x}:{expires_s}:{inner}"


def end(iam, principal, text, now_s=NOW):
    plan = partial(sign_out, console_session(text), principal, now_s)
    iam.run(iam.routers[0].identities.change(plan))


def test_a_sign_out_on_one_router_ends_that_session_on_another(iam):
    user = iam.user("alice")
    key_id = user.access_key_id
    secrets = {
        iam.find(key_id, each).secret for each in (None, token(1), token(2), token(1, NOW + 1))
    }
    assert len(secrets) == 4
    assert iam.find(key_id, token(1)).principal.arn == user.arn
    end(iam, user, token(1))
    with pytest.raises(ExpiredTokenError):
        iam.find(key_id, token(1))
    assert iam.find(key_id, token(2)).principal.arn == iam.find(key_id).principal.arn


@pytest.mark.parametrize(
    ("text", "error"),
    [
        (token(1, NOW), ExpiredTokenError),
        (token(1, NOW + 2 * SESSION_S_MAX), UnrecognizedClientError),
        (token(1, inner=token(2)), UnrecognizedClientError),
        (token(1).replace(":1:", ":2:"), UnrecognizedClientError),
    ],
    ids=["expired", "too long", "within another", "of a later release"],
)
def test_bad_tokens_are_refused(iam, text, error):
    key_id = iam.user("alice").access_key_id
    with pytest.raises(error):
        iam.find(key_id, text)


def test_the_record_is_bounded_and_brings_no_session_back(iam, monkeypatch):
    monkeypatch.setattr(console_sessions, "SIGN_OUTS_MAX", 2)
    alice, bob = iam.user("alice"), iam.user("bob")
    ended = [token(number, NOW + 100 - number) for number in range(4)]
    for each in ended:
        end(iam, alice, each)
    for each in ended:
        with pytest.raises(ExpiredTokenError):
            iam.find(alice.access_key_id, each)
    assert iam.find(alice.access_key_id, token(9))
    assert iam.find(bob.access_key_id, ended[0])
    rows = iam.routers[0].identities.directory.rows(SignOuts)
    assert len(rows[alice.user_id].sessions) == 2
    end(iam, bob, token(9), now_s=NOW + 3600)
    assert list(rows) == [bob.user_id]


def test_a_damaged_record_ends_all_sessions_of_its_owner():
    row = stand_in_for({"pk": {"S": "iam-sign-outs"}, "sk": {"S": "AIDA1"}, "version": {"N": "3"}})
    assert row.id == "AIDA1"
    assert row.all_until_s > NOW + SESSION_S_MAX
