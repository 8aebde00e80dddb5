"""Whether a target's resource policy forbids what the source's does."""

import json

import pytest

from cli.client.policies import denies_by_account, is_same_policy, lacks_denial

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


ID = "111122223333"
OF_ACCOUNT = DENY | {"Principal": {"AWS": ID}}
INSECURE = {"Condition": {"Bool": {"aws:SecureTransport": False}}}


def without(statement, name):
    return {f"Not{key}" if key == name else key: value for key, value in statement.items()}


@pytest.mark.parametrize(
    ("given", "shown"),
    [
        (OF_ACCOUNT, DENY | {"Principal": {"AWS": f"arn:aws:iam::{ID}:root"}}),
        (OF_ACCOUNT, DENY | {"Principal": {"AWS": [ID, f"arn:aws:iam::{ID}:root"]}}),
        (OF_ACCOUNT, DENY | {"Principal": {"AWS": f"arn:aws-cn:iam::{ID}:root"}}),
        (DENY | {"Principal": "*"}, DENY | {"Principal": {"AWS": "*"}}),
        (DENY | {"Effect": "deny"}, DENY),
        (DENY, DENY | {"Action": ["dynamodb:query", "dynamodb:Scan", "dynamodb:Scan"]}),
        (DENY | INSECURE, DENY | {"Condition": {"Bool": {"aws:securetransport": ["false"]}}}),
    ],
)
def test_another_spelling_is_the_same_policy(given, shown):
    one, other = policy(given), policy(shown)
    assert is_same_policy(one, other)
    assert not lacks_denial(one, other)
    assert not lacks_denial(other, one)
    assert lacks_denial(one, "")


@pytest.mark.parametrize(
    ("weaker", "stronger"),
    [
        (DENY | INSECURE, DENY),
        (DENY, DENY | {"Action": "dynamodb:*"}),
        (DENY, DENY | {"Principal": "*"}),
        (DENY, DENY | {"Resource": "*"}),
        (without(DENY, "Action"), without(DENY | {"Action": "dynamodb:Scan"}, "Action")),
    ],
)
def test_a_deny_that_covers_more_stands_in_for_one_that_covers_less(weaker, stronger):
    assert not lacks_denial(policy(weaker), policy(stronger))
    assert lacks_denial(policy(stronger), policy(weaker))
    assert not is_same_policy(policy(weaker), policy(stronger))


@pytest.mark.parametrize(
    "other",
    [
        without(OF_ACCOUNT, "Principal"),
        without(OF_ACCOUNT, "Action"),
        without(OF_ACCOUNT, "Resource"),
        DENY | {"Principal": {"AWS": "444455556666"}},
        DENY | {"Principal": {"Service": ID}},
        OF_ACCOUNT | {"Resource": DENY["Resource"].upper()},
        DENY | {"Condition": {"AnOperatorOfTomorrow": {"key": "value"}}},
    ],
)
def test_another_meaning_is_another_policy(other):
    assert lacks_denial(policy(OF_ACCOUNT), policy(other))
    assert lacks_denial(policy(other), policy(OF_ACCOUNT))
    assert not lacks_denial(policy(other), policy(other))


def test_statements_may_share_a_deny_only_if_they_leave_out_no_combination():
    scan, query = (DENY | {"Action": each} for each in DENY["Action"])
    assert not lacks_denial(policy(DENY), policy(scan, query))
    both = DENY | {"Principal": {"AWS": [EVE, ID]}}
    assert lacks_denial(policy(both), policy(scan, query | {"Principal": {"AWS": ID}}))


def test_the_version_counts_only_where_it_decides_about_a_variable():
    def current(statement):
        return json.dumps({"Version": "2012-10-17", "Statement": statement})

    own = DENY | {"Resource": DENY["Resource"] + "-${aws:username}"}
    assert is_same_policy(current(DENY), policy(DENY))
    assert lacks_denial(current(own), policy(own))


def test_a_policy_beyond_the_grammar_is_still_bound_to_its_account():
    unknown = DENY | {"Condition": {"AnOperatorOfTomorrow": {"key": "value"}}}
    assert denies_by_account(policy(unknown), "111111111111")
