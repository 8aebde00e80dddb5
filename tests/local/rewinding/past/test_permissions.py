"""Reading the past needs no less than reading the same items now, and is in the audit trail."""

import json
from contextlib import closing

import pytest
from botocore.exceptions import ClientError

from cli.connecting.connection import NotAdmitted
from tests.local.console.calls import call
from tests.local.permissions.harness import ACCOUNT, allow, deny, document
from tests.support.keyed_tables import under
from tests.support.waiting import wait_until

MINE, SECRET = {"S": "mine"}, {"S": "MARKED-KEY"}
OPERATE = allow("quorate:*")
EVERYTHING = {"scan", "query mine", "query secret", "get mine", "get secret"}


def on(key, *values, operator="ForAllValues:StringEquals"):
    return {"Condition": {operator: {key: values}}}


def filled(served, **members):
    name = served.table(**members)
    since_ms = served.past().moment([name]).at_ms
    for value in (MINE, SECRET):
        served.dynamodb.put_item(TableName=name, Item={"pk": value, "v": {"S": "MARKED-VALUE"}})
    moment = served.past().moment([name])
    return moment.tables[name], since_ms, moment.at_ms


@pytest.fixture(scope="module")
def period(served):
    return filled(served, Tags=[{"Key": "Team", "Value": "red"}])


def succeeds(read):
    try:
        read()
    except NotAdmitted:
        return False
    except ClientError as error:
        assert error.response["Error"]["Code"] == "AccessDeniedException"
        return False
    return True


def readable(served, period, key):
    """Return what a key can read of the past. Each way must agree, and a router must allow that read too."""
    table, since_ms, until_ms = period
    past, name = served.past(key), table.name

    def in_console(value):
        request = {"table_name": name, "key": json.dumps({"pk": value})}
        if "code" in (answer := call(served.server.http, "ReadItemHistory", request, key)):
            assert answer["code"] == "AccessDeniedException"
            raise NotAdmitted

    with closing(served.server.client("dynamodb", key)) as now:
        ways = {
            "scan": (
                lambda: now.scan(TableName=name),
                lambda: past.moment([name], until_ms),
                lambda: list(past.items(table, until_ms)),
                lambda: list(past.changes(table, since_ms, until_ms)),
            )
        }
        for label, value in (("mine", MINE), ("secret", SECRET)):
            query = {
                "KeyConditionExpression": "pk = :k",
                "ExpressionAttributeValues": {":k": value},
            }
            ways[f"query {label}"] = (
                lambda query=query: now.query(TableName=name, **query),
                lambda value=value: past.moment([name], until_ms, [MINE, value]),
                lambda value=value: list(past.changes(table, since_ms, until_ms, [MINE, value])),
            )
            ways[f"get {label}"] = (
                lambda value=value: now.get_item(TableName=name, Key={"pk": value}),
                lambda value=value: list(past.history(name, {"pk": value})),
                lambda value=value: in_console(value),
            )
        found = set()
        for label, (present, *others) in ways.items():
            (is_allowed,) = set(map(succeeds, others))
            if is_allowed:
                assert succeeds(present)
                found.add(label)
    return found


@pytest.mark.parametrize(
    ("statements", "expected"),
    [
        ([OPERATE, allow("dynamodb:*")], EVERYTHING),
        ([OPERATE], set()),
        ([allow("dynamodb:*")], set()),
        ([OPERATE, allow("dynamodb:*", "arn:aws:dynamodb:*:*:table/other")], set()),
        ([OPERATE, allow("dynamodb:GetItem")], {"get mine", "get secret"}),
        ([allow(), deny("dynamodb:Scan")], EVERYTHING - {"scan"}),
        (
            [OPERATE, allow("dynamodb:*", **on("dynamodb:LeadingKeys", "mine"))],
            {"query mine", "get mine"},
        ),
        (
            [
                allow(),
                deny(
                    **on("dynamodb:LeadingKeys", "MARKED-KEY", operator="ForAnyValue:StringEquals")
                ),
            ],
            {"query mine", "get mine"},
        ),
        ([OPERATE, allow("dynamodb:*", **on("dynamodb:Attributes", "pk"))], set()),
        (
            [allow(), deny(**on("dynamodb:Attributes", "v", operator="ForAnyValue:StringEquals"))],
            set(),
        ),
        (
            [
                OPERATE,
                allow(
                    "dynamodb:*",
                    **on("dynamodb:Select", "SPECIFIC_ATTRIBUTES", operator="StringEqualsIfExists"),
                ),
            ],
            set(),
        ),
        (
            [
                OPERATE,
                allow("dynamodb:*", **on("aws:ResourceTag/Team", "red", operator="StringEquals")),
            ],
            EVERYTHING,
        ),
        ([allow(), deny(**on("aws:ResourceTag/team", "red", operator="StringEquals"))], set()),
        (
            [
                allow(),
                deny("dynamodb:*", **on("aws:SourceIp", "127.0.0.0/8", operator="IpAddress")),
            ],
            set(),
        ),
    ],
)
def test_the_callers_policies_decide(served, period, statements, expected):
    assert readable(served, period, served.user(*statements)) == expected


def test_the_tables_policy_grants_and_denies(served):
    period = filled(served)
    granted, denied = (
        served.server.new_user("granted", OPERATE),
        served.server.new_user("denied", allow()),
    )
    arn = served.dynamodb.describe_table(TableName=period[0].name)["Table"]["TableArn"]
    policy = document(
        allow("dynamodb:GetItem", arn, Principal={"AWS": f"arn:aws:iam::{ACCOUNT}:user/granted"}),
        deny("dynamodb:*", arn, Principal={"AWS": f"arn:aws:iam::{ACCOUNT}:user/denied"}),
    )
    served.dynamodb.put_resource_policy(ResourceArn=arn, Policy=policy)
    served.server.run(served.server.admin.catalog.catch_up())
    assert readable(served, period, granted) == {"get mine", "get secret"}
    assert readable(served, period, denied) == set()


def test_a_customers_key_needs_decrypt(served):
    with closing(served.server.client("kms")) as kms:
        period = filled(served, SSESpecification=under(kms.create_key()["KeyMetadata"]["Arn"]))
    assert readable(served, period, served.user(OPERATE, allow("dynamodb:*"))) == set()
    assert readable(served, period, served.user(allow())) == EVERYTHING


def test_a_caller_without_permission_does_not_learn_whether_a_table_exists(served):
    with pytest.raises(NotAdmitted, match=r"dynamodb:Scan on resource: .*table/absent"):
        served.past(served.user(OPERATE)).moment(["absent"])


def test_calls_and_refusals_are_recorded_without_keys_or_items(served, period):
    key = served.user(
        OPERATE, allow("dynamodb:*", **on("dynamodb:LeadingKeys", "mine", "MARKED-KEY"))
    )
    assert readable(served, period, key) == EVERYTHING - {"scan"}
    expected = {
        ("ChooseMoment", None),
        ("ChooseMoment", "AccessDenied"),
        ("ReadChanges", None),
        ("ReadChanges", "AccessDenied"),
        ("ReadItems", "AccessDenied"),
        ("ReadItemHistory", None),
    }

    def recorded(*more):
        ran = served.quorate("audit", "--json", "--user", key.access_key, *more)
        events = [json.loads(line) for line in ran.out.splitlines()]
        assert "MARKED" not in ran.out
        return [each for each in events if each["eventName"] in dict(expected)]

    def outcomes(*more):
        return {(each["eventName"], each.get("errorCode")) for each in recorded(*more)}

    wait_until(lambda: outcomes() == expected, 60, "the events")
    assert outcomes("--refused") == {each for each in expected if each[1]}
    for event in recorded():
        assert event["readOnly"]
        assert period[0].name in json.dumps(event["requestParameters"])
