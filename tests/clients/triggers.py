"""Triggers with the AWS CLI and Terraform, on clusters of their own. moto has SQS and Kinesis."""

import shutil
import tempfile
from pathlib import Path

import boto3

from tests.clients.aws_cli import aws_at
from tests.clients.checks import Checks
from tests.clients.terraform import NO_CHANGES, SOURCES, run_terraform
from tests.cluster.harness import CREDENTIALS, running_cluster
from tests.support.servers.s3_servers import Moto, running
from tests.support.triggers import ROLE, create_table, put, zipped
from tests.support.waiting import wait_until

COPIER = """
import boto3
def handler(event, context):
    for record in event["Records"]:
        print(key := record["dynamodb"]["Keys"]["pk"]["S"])
        assert not key.startswith("bad")
        boto3.client("dynamodb").put_item(TableName="copies", Item=record["dynamodb"]["NewImage"])
"""


def _await_copy(client, key: str) -> None:
    wait_until(
        lambda: "Item" in client.get_item(TableName="copies", Key={"pk": {"S": key}}),
        60,
        f"a copy of {key}",
    )


def aws_cli(_endpoint: str, name: str, checks: Checks) -> None:
    """The commands of docs/run/functions.md."""
    with (
        tempfile.TemporaryDirectory() as folder,
        running_cluster(Path(folder), "--function-code=on") as cluster,
    ):
        aws, client = aws_at(cluster.http), cluster.client()
        stream, _ = create_table(client, name), create_table(client, "copies", stream=None)
        Path(folder, "function.zip").write_bytes(zipped({"index.py": COPIER}))
        aws(
            "lambda create-function --function-name copier --runtime python3.11 --handler index.handler",
            f"--role={ROLE}",
            f"--zip-file=fileb://{folder}/function.zip",
        )
        mapping = aws(
            "lambda create-event-source-mapping --function-name copier --starting-position LATEST",
            f"--event-source-arn={stream}",
        )
        checks.equal(
            aws("lambda get-event-source-mapping --uuid", mapping["UUID"])["State"], "Enabled"
        )
        put(client, ["good"], name)
        _await_copy(client, "good")
        events = wait_until(
            lambda: aws("logs filter-log-events --log-group-name /aws/lambda/copier")["events"],
            60,
            "logs",
        )
        checks.equal(events[1]["message"], "good")


def terraform(_endpoint: str, name: str, checks: Checks, folder: Path) -> None:
    """A function with a layer, an alias and a mapping, and a Kinesis destination, work and can be changed."""
    shutil.copy(SOURCES / "triggers.tf", folder / "table.tf")
    with tempfile.TemporaryDirectory() as scratch, running(Moto(Path(scratch, "moto"))) as moto:
        flags = (
            "--function-code=on",
            f"--trigger-endpoints=sqs={moto.endpoint},kinesis={moto.endpoint}",
        )
        with running_cluster(Path(scratch, "data"), *flags) as cluster:
            variables = {"endpoint": cluster.http, "beside": moto.endpoint, "table": name}

            def run(*arguments: str) -> None:
                done = run_terraform(
                    folder, *arguments, "-no-color", "-input=false", variables=variables
                )
                checks.equal(
                    done.returncode, NO_CHANGES, f"{arguments}\n{done.stdout}{done.stderr}"
                )

            create_table(client := cluster.client(), "copies", stream=None)
            functions = boto3.client("lambda", endpoint_url=cluster.http, **CREDENTIALS)
            sqs, kinesis = (
                boto3.client(each, endpoint_url=moto.endpoint, **CREDENTIALS)
                for each in ("sqs", "kinesis")
            )
            for version, size in (("1", "10"), ("2", "20")):
                variables["batch_size"] = size
                for file, content in (
                    ("function.zip", {"index.py": "from copier import handler"}),
                    ("layer.zip", {"python/copier.py": COPIER}),
                ):
                    (folder / file).write_bytes(zipped(content | {"version": size}))
                run("apply", "-auto-approve")
                run("plan", "-detailed-exitcode")
                live = functions.get_function_configuration(FunctionName="copier:live")
                checks.equal((live["Version"], live["Layers"][0]["Arn"][-1]), (version, version))
                put(client, [f"bad{size}", size], name)
                _await_copy(client, size)
                found = sqs.receive_message(
                    QueueUrl="failures", WaitTimeSeconds=20, VisibilityTimeout=3600
                )
                checks.equal(
                    ["RetryAttemptsExhausted" in each["Body"] for each in found["Messages"]], [True]
                )
            start = kinesis.get_shard_iterator(
                StreamName="changes",
                ShardId="shardId-000000000000",
                ShardIteratorType="TRIM_HORIZON",
            )
            checks.equal(
                len(kinesis.get_records(ShardIterator=start["ShardIterator"])["Records"]), 4
            )
            run("destroy", "-auto-approve")
