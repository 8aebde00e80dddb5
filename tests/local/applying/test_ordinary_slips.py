"""What a user has left out, misplaced or mistyped takes nothing from a table."""

import base64
import hashlib
import io
import json
import signal
import sys
import threading
from contextlib import closing

import pytest

from cli.client import choosing
from cli.client.replicator_state import HeldBack, Phase, Progress, State, StateTable, identity_of
from cli.client.tables import describe
from cli.copying.switching import journal
from cli.main import main
from cli.up.cluster_file import ClusterFile, ProcessEntry
from tests.local.applying.templates import PROVISIONED, index, properties, scaling, tags, template
from tests.local.applying.test_safety import assert_blocked, names
from tests.unit.cli.seeding.seeds import write

RECOVERY = "PointInTimeRecoverySpecification"
UNNAMED = {"Ref": "AWS::NoValue"}
PROD = "--parameter=Env=prod"


def recovery(is_on=True):
    return {RECOVERY: {"PointInTimeRecoveryEnabled": is_on}}


def staged(*indexes, **more):
    return template(*indexes, **recovery({"Fn::If": ["IsProd", True, False]}), **more) | {
        "Parameters": {"Env": {"Type": "String", "Default": "dev"}, "Build": {"Type": "String"}},
        "Conditions": {"IsProd": {"Fn::Equals": [{"Ref": "Env"}, "prod"]}},
    }


def has_recovery(client, name="orders"):
    found = client.describe_continuous_backups(TableName=name)["ContinuousBackupsDescription"]
    return found["PointInTimeRecoveryDescription"]["PointInTimeRecoveryStatus"] == "ENABLED"


def create_as_of_0_12(client, name, resource, stack):
    """Create a table with recovery, and with the tags that release 0.12.1 gives it."""
    digests = (
        base64.b32encode(hashlib.sha256(it.encode()).digest()).decode()[:7]
        for it in (name, resource)
    )
    record = {"quorate:applied": f"1 {' '.join(digests)} delete r"}
    record |= {"quorate:stack": stack} if stack else {}
    client.create_table(**properties(name=name), Tags=tags(**record))
    client.update_continuous_backups(TableName=name, **recovery())


def test_a_parameter_is_needed_until_it_is_given_with_its_default(client, apply, converge):
    converge(staged(), PROD, "--parameter=Build=1")
    assert_blocked(apply(staged(), "--yes"), "this run lacks: give --parameter Env=VALUE")
    assert_blocked(apply(staged(), "--yes", "--parameter=Env="), "because Env is empty")
    assert_blocked(apply(staged(), "--yes", "--parameter=Env=Prod"), "'Prod' is not quite 'prod'")
    converge(staged(index("one")), "--leave-out=recovery")
    assert_blocked(apply(staged(), "--yes"), "give --parameter Env=VALUE")
    converge(staged(), PROD)
    assert has_recovery(client)
    done = converge(staged(), PROD, "--parameter=Env=dev", "--accept-loss=orders")
    assert "the parameter Env is given twice: the last value counts" in done.err
    assert not has_recovery(client)
    converge(staged(index("one")))


def test_a_variable_of_a_service_is_not_forgotten(apply, converge, monkeypatch):
    service = {"service": "shop", "resources": template(**recovery("${env:KEEPS_PAST, false}"))}
    monkeypatch.setenv("KEEPS_PAST", "true")
    converge(service, "--parameter=stage=dev")
    monkeypatch.delenv("KEEPS_PAST")
    assert_blocked(apply(service, "--yes"), "give --parameter env:KEEPS_PAST=VALUE")
    converge(service, "--parameter=env:KEEPS_PAST=false", "--accept-loss=orders")


def test_a_table_that_a_forgotten_parameter_hides_is_not_offered_for_deletion(apply, converge):
    written = staged(name={"Fn::Sub": "orders-${Env}"})
    converge(written, "--stack=shop", PROD)
    printed = apply(written, "--stack=shop").out
    assert ("--delete" in printed, "give --parameter Env=VALUE" in printed) == (False, True)


def test_a_record_without_parameters_is_recognised_and_guarded(client, apply, converge):
    create_as_of_0_12(client, "orders", "Orders", "")
    assert converge(template(**recovery())).sent == []
    assert_blocked(apply(staged(), "--yes"), "because the parameter Env has its default")
    assert converge(staged(), PROD).sent == ["TagResource"]


def test_parameters_in_files_are_not_passed_over(db, client, apply, converge, tmp_path, capsys):
    converge(template(**recovery()))
    config = '[default.deploy.parameters]\nparameter_overrides = "Env=\\"prod\\""\n'
    write(tmp_path / "samconfig.toml", config)
    assert_blocked(apply(staged(), "--yes"), "and not the value in samconfig.toml")
    file = write(tmp_path / "prod.json", [{"ParameterKey": "Env", "ParameterValue": "prod"}])
    command = ["apply", str(tmp_path / "template.json"), str(file), "--yes", "--to", db.endpoint]
    assert main(command) == 1
    assert "a file of parameters is not read: give --parameter Env=" in capsys.readouterr().err
    assert (main([*command, PROD]), has_recovery(client)) == (0, True)


def test_a_misplaced_property_is_refused_and_an_unknown_one_blocks_removals(
    client, apply, converge
):
    outside = template()
    outside["Resources"]["Orders"] |= recovery()
    for written in (outside, template(SSESpecification={"SSEEnabled": True} | recovery())):
        assert_blocked(apply(written, "--yes"), f"{RECOVERY} does not belong here")
    assert apply(template(**recovery(), Backups=True), "--yes").code == 4
    assert_blocked(apply(template(Backups=True), "--yes"), "Backups is unknown")
    done = apply(template(Backups=True), "--yes", "--accept-loss=orders")
    assert (done.code, done.err.endswith("Backups is unknown\n")) == (4, True)
    assert not has_recovery(client)


def test_a_mistyped_type_does_not_end_auto_scaling(apply, converge):
    written = template(**PROVISIONED, resources=scaling())
    converge(written)
    written["Resources"]["Policy"]["Type"] = "AWS::ApplicationAutoscaling::ScalingPolicy"
    assert_blocked(apply(written, "--yes"), "is no known type")


@pytest.mark.parametrize("written", [template(**recovery(False)), template()])
def test_a_template_may_switch_recovery_off(client, apply, converge, monkeypatch, written):
    converge(template(**recovery()))
    with monkeypatch.context() as patch:
        patch.setattr(sys, "stdin", io.StringIO("n\n"))
        for stream in (sys.stdin, sys.stderr):
            patch.setattr(stream, "isatty", lambda: True)
        assert_blocked(apply(written, "--yes"), "not confirmed")
    assert_blocked(apply(written, "--yes"), "give --accept-loss orders")
    assert has_recovery(client)
    converge(written, "--accept-loss=orders")
    assert not has_recovery(client)


def test_a_second_project_does_not_strip_the_table_of_the_first(client, apply, converge):
    first, second = template(index("one"), name=UNNAMED, **recovery()), template(name=UNNAMED)
    converge(first)
    for written, *flags in ((second,), (second, "--stack=billing"), (first, "--stack=billing")):
        assert_blocked(apply(written, "--yes", *flags, path="billing/t.json"), "another project's")
    converge(template(name=UNNAMED, **recovery()))
    assert converge(second, "--stack=billing", "--adopt=Orders").sent == ["TagResource"]
    assert has_recovery(client, "Orders")


def test_a_stack_may_get_its_name_later(client, apply, converge):
    create_as_of_0_12(client, "Orders", "Orders", "")
    assert_blocked(apply(template(name=UNNAMED), "--yes", "--stack=billing"), "another project's")
    assert converge(template(name=UNNAMED, **recovery()), "--stack=shop").sent == ["TagResource"]


def test_a_table_keeps_its_name_when_stacks_come_and_go(client, scaler, converge, tmp_path):
    def assembly(*stacks):
        stack = {"type": "aws:cloudformation:stack", "properties": {"templateFile": "t.json"}}
        return {"version": "1", "artifacts": dict.fromkeys(stacks, stack)}

    write(
        tmp_path / "t.json",
        template(name=UNNAMED, **recovery(), **PROVISIONED, resources=scaling()),
    )
    create_as_of_0_12(client, "Orders", "Orders", "Prod")
    assert "obsolete" not in converge(assembly("Test", "Prod")).out
    assert names(client) == ["Orders", "Test-Orders"]
    targets = scaler.describe_scalable_targets(ServiceNamespace="dynamodb")["ScalableTargets"]
    assert {each["ResourceId"] for each in targets} == {"table/Orders", "table/Test-Orders"}
    assert converge(assembly("Test")).sent == converge(assembly("Prod")).sent == []


def nesting(tmp_path, table_name, *stacks):
    declared = {"Parameters": {"Name": {"Type": "String", "Default": "own"}}}
    write(tmp_path / "child.json", template(name=table_name, **recovery()) | declared)
    nested = {"Type": "AWS::CloudFormation::Stack", "Properties": {"TemplateURL": "child.json"}}
    return {"Resources": dict.fromkeys(stacks, nested)} | declared


def test_each_nested_stack_has_its_own_table(client, apply, converge, tmp_path):
    assert_blocked(apply(nesting(tmp_path, "fixed", "A", "B"), "--yes"), "A/Orders and B/Orders")
    written = nesting(tmp_path, {"Fn::Sub": "${AWS::StackName}-items"}, "A", "B")
    create_as_of_0_12(client, "old-items", "A/Orders", "old")
    converge(written, "--stack=old")
    converge(written, "--stack=new")
    assert names(client) == ["new-A-items", "new-B-items", "old-B-items", "old-items"]


def test_a_parameter_of_the_parent_is_not_the_childs(client, converge, tmp_path):
    written = nesting(tmp_path, {"Ref": "Name"}, "A")
    create_as_of_0_12(client, "given", "A/Orders", "old")
    assert converge(written, "--stack=old", "--parameter=Name=given").sent == []
    assert "it is not passed" in converge(written, "--stack=new", "--parameter=Name=given").err
    assert names(client) == ["given", "own"]


def store_row(db, phase, note=""):
    """Leave the row of `orders` as a follower and a switch do."""
    with closing(
        choosing.endpoint_of("to", db.endpoint, None, None, {}, threading.Event())
    ) as side:
        state = State(
            source=identity_of(db.endpoint, {"TableName": "old"}),
            target=identity_of(db.endpoint, describe(side, "orders")),
            stream_arn="",
            held_back=HeldBack(),
            replay_from=0,
            progress=Progress(phase=phase),
        )
        states = StateTable(side)
        states.create()
        assert states.take("orders", None, "", 1, 0, state)
        states.set_note("orders", note)


@pytest.mark.parametrize("has_way_back", [True, False])
def test_the_stream_of_a_way_back_stays(db, client, apply, converge, has_way_back):
    stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
    client.create_table(**properties(StreamSpecification=stream))
    note = journal.Note(journal.Step.DONE, ["orders"], has_way_back, "run")
    store_row(db, Phase.ENDED, journal.encode(note))
    written = template(StreamSpecification={"StreamViewType": "NEW_AND_OLD_IMAGES"})
    if has_way_back:
        assert_blocked(apply(written, "--yes"), "the way back")
        assert_blocked(apply(template(), "--yes", "--prune"), "the way back")
        assert converge(written, "--leave-out=stream").sent == ["TagResource"]
    assert ("the way back" in str(apply(written, "--yes"))) == has_way_back
    assert converge(written, "--accept-loss=orders").sent.count("UpdateTable") == 2


def test_seed_needs_consent_for_a_table_that_a_follower_fills(db, converge, tmp_path, capsys):
    converge(template())
    store_row(db, Phase.FOLLOWING)
    file = write(tmp_path / "orders.json", [{"pk": "a"}])
    assert main(["seed", str(file), "--to", db.endpoint]) == 1
    assert "orders is set up to follow old" in capsys.readouterr().err
    assert db.client().scan(TableName="orders")["Count"] == 0
    assert main(["seed", str(file), "--to", db.endpoint, "--write-to-follower"]) == 0
    assert capsys.readouterr().out == "orders: 1 item written\n"


def test_flags_that_select_nothing_are_named(apply, converge, monkeypatch, capsys):
    converge(template())
    with monkeypatch.context() as patch:
        patch.setenv("QUORATE_STACK", "")
        assert_blocked(apply(template(), "--yes"), "the stack's name is empty")
    assert_blocked(apply(template(), "--yes", "--stack="), "the stack's name is empty")
    flags = "--delete=gone", "--delete=orders@eu-west-1", "--replace=orders", "--adopt=orders"
    assert converge(template(), *flags).err.splitlines() == [
        "quorate: --delete gone: this run finds nothing to delete",
        "quorate: --delete orders@eu-west-1: this run finds nothing to delete",
        "quorate: --replace orders: this run finds nothing to replace",
        "quorate: --adopt orders: this run finds nothing to adopt",
    ]
    for flag in ("--only=", "--only=order", "--accept-loss=order"):
        assert_blocked(apply(template(), "--yes", flag), "the templates have no such table")
    for variable, value in (
        ("QUORATE_ONLY", ""),
        ("QUORATE_LEAVE_OUT", "recovery"),
        ("QUORATE_YES", "1"),
    ):
        monkeypatch.setenv(variable, value)
        with pytest.raises(SystemExit, match="2"):
            apply(template())
        assert variable in capsys.readouterr().err
        monkeypatch.delenv(variable)


def test_a_dry_run_wins_and_json_names_the_failure(apply, monkeypatch):
    def outcome(written, *flags, **more):
        result = apply(written, "--json", *flags, **more)
        return result.code, json.loads(result.out)["failure"]

    def terminate(*_):
        signal.getsignal(signal.SIGTERM)(signal.SIGTERM, None)

    assert (
        outcome(template(), "--dry-run") == outcome(template(), "--dry-run", "--yes") == (3, None)
    )
    assert outcome(template(), "--yes", around=terminate) == (
        130,
        "interrupted; the same command goes on from here",
    )
    assert outcome(template(), "--yes") == (0, None)
    assert outcome(template(key=["id"]), "--yes") == (
        1,
        "nothing was changed, because the plan is blocked for orders",
    )
    assert outcome({"Resources": []}) == (
        1,
        "cannot apply: the files have no template with a table",
    )


@pytest.mark.parametrize("command", [["apply", "--yes"], ["seed"]])
def test_the_local_cluster_is_not_taken_for_another(
    db, client, environment, monkeypatch, tmp_path, capsys, command
):
    admin = ProcessEntry("admin-0", "admin", "az1", 1, "", "", "", [])
    monkeypatch.setattr(
        choosing, "read_cluster_file", lambda _: ClusterFile(db.endpoint, "", 1, [admin])
    )
    command = [*command, str(write(tmp_path / "t.json", template()))]
    assert (main([*command, "--to="]), names(client)) == (1, [])
    with monkeypatch.context() as patch:
        patch.setenv("QUORATE_TO", "")
        assert (main(command), names(client)) == (1, [])
    assert capsys.readouterr().err.count("is empty: give one") == 2
    monkeypatch.setenv("QUORATE_ADMIN", db.endpoint.removeprefix("http://"))
    assert (main(command), names(client)) == (1, [])
    assert "but QUORATE_ADMIN names another" in capsys.readouterr().err
    write(
        tmp_path / ".aws/credentials",
        "[work]\naws_access_key_id=KEYOFWORK\naws_secret_access_key=s\n",
    )
    assert main([*command, "--endpoint-url", db.endpoint, "--profile=work"]) == 0
    assert f"writing to {db.endpoint} (us-east-1) as ...WORK" in capsys.readouterr().err
    assert names(client) == ["orders"]


def test_a_mistyped_index_does_not_replace_the_one_in_use(apply, converge):
    converge(template(index("by-day", "day")))
    mistyped = template(index("by-dya", "day"))
    assert_blocked(apply(mistyped, "--yes"), "delete the index by-day and build the same as by-dya")
    assert converge(mistyped, "--accept-loss=orders").sent.count("UpdateTable") == 2
    assert_blocked(apply(template(index("other")), "--yes"), "the plan will delete the index")
    converge(template(index("other")), "--accept-loss=orders")
    assert "warning" not in converge(template()).err


def test_one_template_without_table_names_serves_several_stacks(client, converge):
    written = template(name=UNNAMED, **recovery())
    create_as_of_0_12(client, "Orders", "Orders", "prod")
    converge(written, "--stack=test")
    assert converge(written, "--stack=prod").sent == []
    assert converge(written, "--stack=live", "--adopt=Orders").sent == ["TagResource"]
    assert names(client) == ["Orders", "test-Orders"]
    client.delete_table(TableName="Orders")
    create_as_of_0_12(client, "Orders", "Orders", "")
    assert converge(written, "--stack=test").sent == []
