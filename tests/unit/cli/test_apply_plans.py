"""The order of steps, and the record, without a cluster."""

import json
from dataclasses import replace

import pytest

from cli.applying.live import Live, Options
from cli.applying.planning.tables import plan_table
from cli.applying.record import UnknownRecord, read_record, record_for, record_tags
from cli.applying.settings import Setting
from cli.applying.templates.reading import read_templates
from cli.applying.wanted import Mention
from cli.seeding.reading import read_seed
from cli.templates.errors import SeedError
from cli.templates.inputs import Inputs
from tests.local.applying.templates import PROVISIONED, expiry, index, scaling, tags, template
from tests.support.awkward_source.settings import reformatted
from tests.unit.cli.seeding.seeds import write

STORED = {"quorate:applied": "1 DQLIVWY W7UKZXK delete iO2JMHLJ x", "quorate:stack": "shop"}
"""The tags that release 0.10.0 writes for the table of `test_a_stored_record_is_read`."""


def read(file, **parameters):
    inputs = Inputs("us-east-1", "000000000000", parameters, "--parameter", {}, is_strict=True)
    return read_templates(read_seed([file], inputs, 1 << 20), inputs, ())


@pytest.fixture
def wanted(tmp_path):
    return lambda written, **parameters: read(
        write(tmp_path / "t.json", written), **parameters
    ).tables[0]


@pytest.fixture
def plan(wanted):
    """Plans the way from one template, as applied, to another."""

    def between(old, new, is_recorded=True, **options):
        before = wanted(old)
        record = record_for(before, None, ()) if is_recorded else None
        live = Live(table=before.described, record=record, scaling=before.scaling)
        return plan_table(wanted(new), live, Options(**options))

    return between


def texts(plan):
    return [step.text for step in plan.steps if not step.is_record]


def test_new_indexes_are_built_before_old_ones_go(plan):
    old = template(index("goes"), index("changes"))
    assert texts(plan(old, template(index("changes", "other"), index("comes")))) == [
        "create the index comes",
        "delete the index changes, to change its KeySchema",
        "create the index changes",
        "delete the index goes",
    ]


def test_deletions_come_first_if_a_table_cannot_have_all_indexes(plan):
    shared = [index(f"index{number}") for number in range(19)]
    old, new = template(*shared, index("goes")), template(*shared, index("comes"))
    assert texts(plan(old, new)) == ["delete the index goes", "create the index comes"]
    (obstacle,) = plan(old, new, is_recorded=False).obstacles
    assert "does not go together with the index goes" in obstacle


def test_an_index_of_no_template_keeps_the_type_of_its_attribute(plan):
    old, new = template(index("own", "day")), template(index("new", "day"), numbers=["day"])
    (obstacle,) = plan(old, new, is_recorded=False).obstacles
    assert "the index own needs day to have the type S" in obstacle
    assert not plan(old, new, is_recorded=False, prunes=True).obstacles


def test_the_order_of_projected_attributes_is_no_drift(plan):
    def including(*names):
        return template(
            index("one") | {"Projection": {"ProjectionType": "INCLUDE", "NonKeyAttributes": names}}
        )

    assert plan(including("a", "b"), including("b", "a")).steps == []


def test_auto_scaling_stays_while_a_part_of_the_stack_cannot_be_read(plan):
    old, new = template(**PROVISIONED, resources=scaling()), template(**PROVISIONED)
    assert texts(plan(old, new)) == ["scaling of the reads of the table: end it"]
    assert plan(old, new, unread=("Nested",)).steps == []


def test_a_change_under_way_is_drift(wanted):
    table = wanted(template())
    live = Live(table=table.described)
    assert not plan_table(table, live, Options()).has_drift
    assert plan_table(
        table, replace(live, under_way=("the table is UPDATING",)), Options()
    ).has_drift


def test_a_stored_record_is_read(wanted):
    table = wanted(template(index("one"), **expiry("until")), **{"AWS::StackName": "shop"})
    record = read_record(STORED, "orders")
    assert record == record_for(table, None, ())
    assert record.has(Mention(Setting.INDEXES, "one"))
    assert not record.has(Mention(Setting.INDEXES, "two"))
    assert read_record(STORED, "a-copy") is None
    with pytest.raises(UnknownRecord, match="damaged"):
        read_record({"quorate:applied": "1 cut"}, "orders")


def test_a_long_record_takes_several_tags_and_shrinks_in_one_request(wanted):
    long = record_for(wanted(template(Tags=tags(**{f"t{it}": "" for it in range(45)}))), None, ())
    present = record_tags(long, "orders", {})
    assert (len(present), read_record(present, "orders")) == (2, long)
    short = record_for(wanted(template()), long, ())
    assert read_record(present | record_tags(short, "orders", present), "orders") == short


def test_a_fallback_does_not_stand_for_a_value_that_is_stored_at_aws(tmp_path):
    service = {"service": "shop", "provider": {"name": "aws"}}
    service["resources"] = template(name="${ssm:/table, 'fallback'}")
    file = write(tmp_path / "serverless.json", service)
    with pytest.raises(SeedError, match="give --parameter ssm:/table=VALUE"):
        read(file)
    assert read(file, **{"ssm:/table": "real"}).tables[0].name == "real"


def test_a_service_names_its_stack_and_its_functions_are_left_out(tmp_path):
    service = {"service": "shop", "provider": {"name": "aws"}, "resources": template()}
    found = read(
        write(tmp_path / "serverless.json", service | {"functions": {"api": {"handler": "a.b"}}})
    )
    assert (found.stacks, found.left_out) == ({"shop-dev"}, [("api", "functions of the service")])


def test_a_policy_is_put_only_if_its_meaning_differs(wanted):
    def steps(given, shown):
        new = wanted(template(ResourcePolicy={"PolicyDocument": {"Statement": given}}))
        present = json.loads(reformatted(json.dumps({"Statement": shown})))
        plan = plan_table(new, Live(table=new.described, policy=present), Options())
        return [(step.operation, step.loss) for step in plan.steps if not step.is_record]

    deny = {
        "Effect": "Deny",
        "Principal": {"AWS": "111122223333"},
        "Action": ["dynamodb:Scan"],
        "Resource": "*",
    }
    wider = deny | {"Action": ["dynamodb:Scan", "dynamodb:Query"]}
    assert steps(deny, deny) == []
    assert steps(wider, deny) == steps(deny | {"Sid": "a"}, deny) == [("PutResourcePolicy", "")]
    assert steps(deny, wider) == [("PutResourcePolicy", "a denial")]
