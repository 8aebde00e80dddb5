"""Who may create a trigger, and what its function may do, on a server that enforces policies."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate.testing import ServerError, local
from tests.support.triggers import (
    connect,
    create_table,
    invoke,
    put,
    refusal,
    url_function,
    zip_function,
)

READS_STREAMS = {
    "RoleName": "functions",
    "PolicyArn": "arn:aws:iam::aws:policy/service-role/AWSLambdaDynamoDBExecutionRole",
}
WRITES = """
import boto3
def handler(event, context):
    boto3.client("dynamodb").put_item(TableName=event.get("table", "copies"), Item={"pk": {"S": "done"}})
"""


@pytest.fixture(scope="module")
def flags():
    return "--auth=enforce", "--function-code=on"


def policy(action, **elements):
    return json.dumps(
        {
            "Version": "2012-10-17",
            "Statement": {"Effect": "Allow", "Action": action, **(elements or {"Resource": "*"})},
        }
    )


def trust(service):
    return policy("sts:AssumeRole", Principal={"Service": f"{service}.amazonaws.com"})


def test_a_function_has_the_rights_of_its_role_and_no_more(
    db, client, functions, stream, client_of
):
    iam = client_of("iam")
    create_table(client, "copies", stream=None)
    iam.create_role(RoleName="functions", AssumeRolePolicyDocument=trust("ec2"))
    assert "cannot be assumed by Lambda" in refusal(zip_function, functions, WRITES)
    iam.update_assume_role_policy(RoleName="functions", PolicyDocument=trust("lambda"))
    arn = zip_function(functions, WRITES)["FunctionArn"]
    writes = policy("dynamodb:PutItem", Resource="arn:aws:dynamodb:*:*:table/copies")
    iam.put_role_policy(RoleName="functions", PolicyName="writes", PolicyDocument=writes)
    assert (
        "assumed-role/functions/function is not authorized"
        in invoke(functions, {"table": "orders"}, arn)[1]["errorMessage"]
    )
    assert "Cannot access stream" in refusal(connect, functions, stream)
    iam.attach_role_policy(**READS_STREAMS)
    bucket = {"OnFailure": {"Destination": "arn:aws:s3:::bucket"}}
    assert "PutObject on S3" in refusal(connect, functions, stream, DestinationConfig=bucket)
    connect(functions, stream)
    iam.detach_role_policy(**READS_STREAMS)
    db.triggers.wait()
    put(client, "a")
    with pytest.raises(ServerError, match="Cannot access stream"):
        db.triggers.wait()
    assert client.scan(TableName="copies")["Count"] == 0
    iam.attach_role_policy(**READS_STREAMS)
    db.clock.advance(10)
    assert client.scan(TableName="copies")["Count"] == 1


def test_callers_need_their_permissions(db, client, functions, stream, client_of):
    client_of("iam").create_role(RoleName="functions", AssumeRolePolicyDocument=trust("lambda"))
    events = []
    uuid = db.triggers.add("orders", lambda event, _: events.append(event))
    put(client, "a")
    db.triggers.wait()
    assert len(events) == 1
    reader = db.create_user("reader", policy("dynamodb:*"))
    theirs, tables = reader.lambda_client(), reader.client()
    deployer = db.create_user("deployer", policy("lambda:*")).lambda_client()
    zip_function(functions, "")
    kinesis = "arn:aws:kinesis:us-east-1:000000000000:stream/changes"
    for action, found in {
        "lambda:CreateFunction": refusal(zip_function, theirs, ""),
        "lambda:GetFunction": refusal(theirs.get_function, FunctionName="none"),
        "lambda:ListFunctions": refusal(theirs.list_functions),
        "lambda:InvokeFunction": refusal(invoke, theirs),
        "lambda:CreateEventSourceMapping": refusal(connect, theirs, stream),
        "lambda:DeleteEventSourceMapping": refusal(theirs.delete_event_source_mapping, UUID=uuid),
        "logs:FilterLogEvents": refusal(
            client_of("logs", **reader.client_options).filter_log_events, logGroupName="g"
        ),
        "kinesis:PutRecords": refusal(
            tables.enable_kinesis_streaming_destination, TableName="orders", StreamArn=kinesis
        ),
        "iam:PassRole": refusal(zip_function, deployer, "", "other"),
        "s3:GetObject": refusal(
            deployer.update_function_code, FunctionName="function", S3Bucket="bucket", S3Key="k"
        ),
    }.items():
        assert f"not authorized to perform: {action} " in found
    db.close()


def test_a_function_at_another_lambda_is_called_with_a_signature(
    db, functions, client_of, tmp_path
):
    client_of("iam").create_role(RoleName="functions", AssumeRolePolicyDocument=trust("lambda"))
    arn = zip_function(functions, "def handler(event, _): return 1 / event")["FunctionArn"]
    key = tmp_path / "credentials"
    key.write_text(
        "[default]\naws_access_key_id={aws_access_key_id}\naws_secret_access_key={aws_secret_access_key}".format(
            **db.client_options
        )
    )
    with local(
        f"--trigger-endpoints=lambda={db.endpoint}", f"--trigger-credentials-file={key}"
    ) as other:
        url_function(near := other.lambda_client(), arn)
        assert invoke(near, 2) == (False, 0.5)
        assert invoke(near, 0)[0]

        # While the file hangs, only the call that needs it waits.
        content = key.read_text()
        key.unlink()
        os.mkfifo(key)
        with ThreadPoolExecutor(1) as pool:
            waiting = pool.submit(invoke, near, 4)
            with key.open("w") as pipe:  # this returns once the server reads
                assert len(near.list_functions()["Functions"]) == 1
                pipe.write(content)
            assert waiting.result() == (False, 0.25)
