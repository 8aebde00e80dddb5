"""Whether a target's resource policy forbids what the source's does."""

import json

import pytest

from cli.copying.denials import denies_by_account, lacks_denial

EVE = "arn:aws:iam::111111111111:user/eve"
DENY = {
    "Effect": "Deny",
    "Principal": {"AWS": EVE},
    "Action": ["dynamodb:Scan", "dynamodb:Query"],
    "Resource": "arn:aws:dynamodb:us-east-1:111111111111:table/orders",
}
ALLOW = DENY | {"Effect": "Allow"}


def policy(*statements):
    return json.dumps({"Statement": statements}) if statements else ""


@pytest.mark.parametrize(
    ("wanted", "present", "lacks"),
    [
        ([ALLOW], [], False),
        ([DENY], [], True),
        ([DENY], [ALLOW], True),
        ([DENY], [DENY | {"Action": "dynamodb:Scan"}], True),
        ([DENY], [DENY | {"Condition": {"Bool": {"aws:SecureTransport": False}}}], True),
        ([DENY], [ALLOW, DENY | {"Sid": "a", "Action": DENY["Action"][::-1]}], False),
        ([DENY], [DENY | {"Principal": {"AWS": [EVE]}}], False),
    ],
)
def test_each_deny_must_be_there_in_any_spelling(wanted, present, lacks):
    assert lacks_denial(policy(*wanted), policy(*present)) is lacks


def test_only_a_deny_that_picks_callers_by_the_account_is_bound_to_it():
    everybody = DENY | {"Principal": "*"}
    by_condition = everybody | {"Condition": {"ArnEquals": {"aws:PrincipalArn": EVE}}}
    found = [
        denies_by_account(policy(each), "111111111111")
        for each in (DENY, by_condition, everybody, ALLOW)
    ]
    assert found == [True, True, False, False]
