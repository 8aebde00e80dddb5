"""Identities, policies and encrypted secrets that an earlier commit stored, and the check that they still work.

`python -m tests.damage.old_identities COMMIT` makes `stored/identities/COMMIT.tar.xz`. Its only access key is the
tests' root key, encrypted under `MASTER_KEY`.
"""

import argparse
import json
import os
import tempfile
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from quorate.client import Credentials
from tests.cluster.harness import LocalCluster
from tests.damage.old_data import STORED, pack
from tests.support.enforcing import ACCOUNT, REGION, ROOT_KEY, Server
from tests.support.waiting import wait_until
from tests.upgrade.releases import check_out

MASTER_KEY = "master-key-of-the-tests-0123456789abcdef"
IAM = f"arn:aws:iam::{ACCOUNT}:"
TABLE = f"arn:aws:dynamodb:{REGION}:{ACCOUNT}:table/notes"
OWN_ITEMS = {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": "${aws:PrincipalTag/tenant}"}}


def _document(effect: str, action: str | list[str], **members: object) -> str:
    statement = {"Effect": effect, "Action": action, **members}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def fill(server: Server) -> None:
    """Store a role that four kinds of policy restrict, and a user in a group."""
    iam, dynamodb = server.client("iam"), server.client("dynamodb")
    own = _document("Allow", "dynamodb:*", Resource=TABLE, Condition=OWN_ITEMS)
    iam.create_policy(PolicyName="own", PolicyDocument=_document("Deny", "*", Resource="*"))
    iam.create_policy_version(PolicyArn=f"{IAM}policy/own", PolicyDocument=own, SetAsDefault=True)
    items = _document("Allow", "dynamodb:*Item", Resource="*")
    iam.create_policy(PolicyName="items", PolicyDocument=items)
    iam.create_role(
        RoleName="app",
        AssumeRolePolicyDocument=_document("Allow", "sts:AssumeRole", Principal={"AWS": ACCOUNT}),
        PermissionsBoundary=f"{IAM}policy/items",
        Tags=[{"Key": "tenant", "Value": "ada"}],
    )
    iam.attach_role_policy(RoleName="app", PolicyArn=f"{IAM}policy/own")
    no_updates = _document("Deny", "dynamodb:UpdateItem", Resource="*")
    iam.put_role_policy(RoleName="app", PolicyName="inline", PolicyDocument=no_updates)
    iam.create_user(UserName="grace", Path="/staff/")
    iam.create_group(GroupName="readers")
    iam.attach_group_policy(GroupName="readers", PolicyArn=f"{IAM}policy/items")
    iam.add_user_to_group(GroupName="readers", UserName="grace")
    dynamodb.create_table(
        TableName="notes",
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
        ResourcePolicy=_document(
            "Deny", "dynamodb:DeleteItem", Resource=TABLE, Principal={"AWS": f"{IAM}role/app"}
        ),
    )
    wait_until(
        lambda: dynamodb.describe_table(TableName="notes")["Table"]["TableStatus"] == "ACTIVE",
        60,
        "the table",
    )
    dynamodb.put_item(TableName="notes", Item={"pk": {"S": "ada"}})


def check(server: Server) -> None:
    """Assert that the stored mode, the root key and every policy of `fill` hold."""
    sts = server.client("sts")
    given = sts.assume_role(RoleArn=f"{IAM}role/app", RoleSessionName="test")["Credentials"]
    key = Credentials(given["AccessKeyId"], given["SecretAccessKey"], given["SessionToken"])
    app = server.client("dynamodb", key, retries={"total_max_attempts": 5})
    own = {"Key": {"pk": {"S": "ada"}}}
    assert app.get_item(TableName="notes", ConsistentRead=True, **own)["Item"] == own["Key"]
    for operation, members, reason in (
        (app.get_item, {"Key": {"pk": {"S": "bob"}}}, "no identity-based policy"),
        (app.update_item, own, "explicit deny in an identity-based policy"),
        (app.delete_item, own, "explicit deny in a resource-based policy"),
        (app.scan, {}, "no permissions boundary"),
    ):
        with pytest.raises(ClientError, match=reason):
            operation(TableName="notes", **members)
    results = server.client("iam").simulate_principal_policy(
        PolicySourceArn=f"{IAM}user/staff/grace", ActionNames=["dynamodb:GetItem", "dynamodb:Scan"]
    )["EvaluationResults"]
    assert [each["EvalDecision"] for each in results] == ["allowed", "implicitDeny"]


def main() -> None:
    """Run a commit's code, and keep what it stores."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", help="as `git` knows it; the file is named after it")
    commit = parser.parse_args().commit
    os.environ["QUORATE_MASTER_KEY"] = MASTER_KEY
    os.environ["QUORATE_ROOT_ACCESS_KEY_ID"] = ROOT_KEY.access_key
    os.environ["QUORATE_ROOT_SECRET_ACCESS_KEY"] = ROOT_KEY.secret_key
    with tempfile.TemporaryDirectory(prefix="quorate-old-") as name:
        source, data = Path(name) / "source", Path(name) / "data"
        check_out(commit, source)
        flags = ("--storage-nodes", "1", "--auth", "enforce")
        cluster = LocalCluster(data, *flags, source=source)
        cluster.start()
        try:
            fill(Server(cluster.http, cluster.grpc))
        finally:
            cluster.stop()
        pack(data, STORED / "identities" / f"{commit}.tar.xz", "storage-*")


if __name__ == "__main__":
    main()
