"""A role's profile signs for endpoints and admins alike, by flag or by variable, and refusals name it."""

import json
import os
from contextlib import closing

import pytest

from cli.main import main
from tests.conformance.tables import create_request
from tests.local.advice.past import running_past


def policy(**statement):
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]})


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with running_past(tmp_path_factory.mktemp("profiles"), days=0) as past:
        past.reach_the_present()
        key = past.new_user("operator", {"Effect": "Allow", "Action": "sts:*", "Resource": "*"})
        with closing(past.client("iam")) as iam, closing(past.client("dynamodb")) as db:
            db.create_table(**create_request("items", "S"))
            trust = policy(Principal={"AWS": "000000000000"}, Action="sts:AssumeRole")
            arn = iam.create_role(RoleName="reader", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
            allowed = policy(Action=["dynamodb:*", "quorate:Usage"], Resource="*")
            iam.put_role_policy(RoleName="reader", PolicyName="reads", PolicyDocument=allowed)
        (past.folder / "keys").write_text(
            f"[user]\naws_access_key_id = {key.access_key}\naws_secret_access_key = {key.secret_key}\n"
            "[stale]\naws_access_key_id = AKIA0000000000000000\naws_secret_access_key = s\n"
        )
        (past.folder / "config").write_text(
            "".join(
                f"[profile {name}]\nrole_arn = {role}\nsource_profile = user\nendpoint_url = {past.http}\n"
                for name, role in (("reader", arn), ("lost", f"{arn}-not"))
            )
        )
        yield past


@pytest.fixture(params=["flag", "variable"])
def run(request, cluster, monkeypatch, capsys):
    for name in [name for name in os.environ if name.startswith(("AWS_", "QUORATE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(cluster.folder / "keys"))
    monkeypatch.setenv("AWS_CONFIG_FILE", str(cluster.folder / "config"))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("no_proxy", "*")

    def run(command, profile):
        words = command.format(admin=cluster.admin_address, http=cluster.http).split()
        if request.param == "variable":
            monkeypatch.setenv("AWS_PROFILE", profile)
        code = main([*words, *["--profile", profile] * (request.param == "flag")])
        return code, capsys.readouterr().err

    return run


COMMANDS = ["usage --admin {admin}", "items count items --endpoint-url {http}"]


@pytest.mark.parametrize("command", COMMANDS)
def test_a_role_signs(run, command):
    assert run(command, "reader")[0] == 0


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("profile", ["lost", "stale", "missing"])
def test_a_refusal_names_the_profile(run, command, profile):
    code, err = run(command, profile)
    assert code == 1
    assert f"profile {profile}" in err


def test_a_command_with_an_admin_and_an_endpoint_calls_the_admin_as_the_role(run):
    command = "rewind items --to 1m --admin {admin} --endpoint-url {http}"
    code, err = run(command, "reader")
    assert code == 1
    assert "assumed-role/reader" in err
    assert "the profile reader" in err
