"""`make audit`: the AWS CLI gets sessions from a cluster with two routers, whose audit trail goes to a table."""

import json
import os
import subprocess
import sys
from collections import Counter
from pathlib import Path

from tests.cluster.harness import running_cluster
from tests.cluster.switching_on import ITEM, STRANGER, TABLE, Operator
from tests.support.servers.oidc_issuer import SUBJECT, running_issuer
from tests.support.sessions import IAM, document, trust
from tests.support.waiting import wait_until

READS = 1200  # their events fill more than one page


def aws(operator, *arguments, key=None, **variables):
    environment = {
        "HOME": str(operator.cluster.data_dir.parent),
        "AWS_ENDPOINT_URL": operator.cluster.http,
        "AWS_ENDPOINT_URL_STS": operator.cluster.http,
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        **({"AWS_ACCESS_KEY_ID": key.key_id, "AWS_SECRET_ACCESS_KEY": key.secret} if key else {}),
        **variables,
    }
    command = [
        Path(sys.executable).with_name("aws"),
        "--endpoint-url",
        operator.cluster.http,
        *arguments,
    ]
    answer = json.loads(subprocess.check_output(command, env=environment, timeout=200))
    if made := answer.get("Credentials"):
        operator.secrets |= {made["SecretAccessKey"], made["SessionToken"]}
    return answer


def found(operator, *flags, code=0):
    lines = operator.run("audit", "--json", *flags, code=code).splitlines()
    return [json.loads(line) for line in lines if line.startswith("{")]


def get_sessions(operator, issuer, token_file):
    iam, role = operator.client("iam", operator.root), f"{IAM}:role/orders"
    iam.create_open_id_connect_provider(Url=issuer.url, ClientIDList=["quorate"])
    web = trust(f"{IAM}:oidc-provider/{issuer.name}", "sts:AssumeRoleWithWebIdentity")
    iam.create_role(
        RoleName="orders", AssumeRolePolicyDocument=document(trust(f"{IAM}:user/app"), web)
    )
    assert aws(operator, "sts", "get-session-token", key=operator.app)["Credentials"]
    assumed = aws(
        operator,
        "sts",
        "assume-role",
        "--role-arn",
        role,
        "--role-session-name",
        "cli",
        key=operator.app,
    )
    assert assumed["AssumedRoleUser"]["Arn"].endswith("/orders/cli")
    token_file.write_text(issuer.token())
    operator.secrets |= {token_file.read_text(), issuer.token_file.read_text().strip()}
    caller = aws(
        operator,
        "sts",
        "get-caller-identity",
        AWS_ROLE_ARN=role,
        AWS_WEB_IDENTITY_TOKEN_FILE=str(token_file),
    )
    assert ":assumed-role/orders/" in caller["Arn"]


def test_every_call_reaches_the_table_once(tmp_path):
    flags = ("--storage-nodes=1", "--routers=2", "--audit=table:audit", f"--audit-items={TABLE}")
    flags += ("--encryption=off",)  # the search for secrets must see into the data files
    with (
        running_issuer(tmp_path) as issuer,
        running_cluster(
            tmp_path / "data",
            *flags,
            f"--oidc-issuers={issuer.url},ca={issuer.ca_file},token={issuer.token_file}",
        ) as cluster,
    ):
        operator = Operator(cluster)
        operator.create_table()
        operator.create_app()
        assert "there is no table audit" in operator.run("audit", code=4)
        operator.client("dynamodb", STRANGER).create_table(
            TableName="audit",
            KeySchema=[
                {"AttributeName": "pk", "KeyType": "HASH"},
                {"AttributeName": "sk", "KeyType": "RANGE"},
            ],
            AttributeDefinitions=[
                {"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk")
            ],
            BillingMode="PAY_PER_REQUEST",
        )
        operator.run("auth", "mode", "enforce", key=STRANGER, code=1)
        operator.run("auth", "mode", "report")
        operator.wait_for_mode("report")
        operator.run("auth", "mode", "enforce")
        operator.wait_for_mode("enforce")
        get_sessions(operator, issuer, tmp_path / "pod-token")
        assert "quorate:ReadAuditTable" in operator.run("audit", key=operator.app, code=1)

        sent = Counter()
        for number in range(READS):
            answer = operator.load["session"].get_item(TableName=TABLE, Key=ITEM)
            sent[answer["ResponseMetadata"]["RequestId"]] += 1
            if number == READS // 10:
                operator.run("split", "audit")
        wait_until(
            lambda: all("quorate_audit_queue_bytes 0" in each for each in operator.metrics()),
            60,
            "empty queues",
            0.2,
        )
        reads = found(operator, "--event", "GetItem", "--user", "app", "--since", "1h", code=4)
        assert "reads of audit are not recorded" in operator.outputs[-1]
        assert Counter(event["requestID"] for event in reads) == sent
        assert {event["additionalEventData"]["process"] for event in reads} == {
            "router-0",
            "router-1",
        }
        assert found(operator)[0]["requestParameters"]["tableName"] == TABLE
        assert [each["eventName"] for each in found(operator, "--refused")] == [
            "SetAuthMode",
            "ReadAuditTable",
        ]
        assert len(found(operator, "--user", SUBJECT)) == 1
        operator.stop_and_search()
