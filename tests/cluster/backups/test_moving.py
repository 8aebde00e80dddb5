"""`quorate copy` with servers of others, and the steps of docs/run/copying.md as that page has them.

Needs `dynalite` (npm) and `moto_server` on the PATH.
"""

import json
import os
import re
import subprocess
import sys
import textwrap
from contextlib import closing
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError

from quorate.testing import local
from tests import NO_AWS_ACCOUNT
from tests.cluster.harness import ROOT
from tests.local.backups.test_copy_command import DEFINITION, fill, item_of, items
from tests.support.children import DYING_WITH_PARENT
from tests.support.servers.s3_servers import HOST, Moto, Server, running
from tests.support.waiting import wait_until

ITEMS = 3000


def client_at(endpoint: str) -> Any:
    session = boto3.Session("test", "test", region_name="us-east-1")
    return session.client("dynamodb", endpoint_url=endpoint, config=Config(proxies={}))


class Dynalite(Server):
    """Has neither streams nor time to live."""

    program = "dynalite"

    def start(self) -> None:
        command = [self.path, "--host", HOST, "--port", str(self.port)]
        self.process = subprocess.Popen([*DYING_WITH_PARENT, *command])
        wait_until(self._answers, 60, "dynalite serves", 0.5)

    def _answers(self) -> bool:
        with closing(client_at(self.endpoint)) as client:
            try:
                return bool(client.list_tables())
            except BotoCoreError:
                return False


def shell(script: str, folder: Path, **variables: str) -> str:
    """What commands print. They see none of the machine's keys."""
    (folder / "quorate").write_text(f'#!/bin/sh\nexec {sys.executable} -P -m admin "$@"\n')
    (folder / "quorate").chmod(0o755)
    environment = {k: v for k, v in os.environ.items() if not k.startswith(("AWS_", "QUORATE_"))}
    environment |= {
        "PATH": f"{folder}:{Path(sys.executable).parent}:{os.environ['PATH']}",
        "PYTHONPATH": str(ROOT),
        **NO_AWS_ACCOUNT,
        "AWS_ACCESS_KEY_ID": "test",
        "AWS_SECRET_ACCESS_KEY": "test",
        "AWS_DEFAULT_REGION": "us-east-1",
        "no_proxy": HOST,
    }
    done = subprocess.run(
        ["sh", "-ec", script],
        cwd=folder,
        env=environment | variables,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize("kind", [Dynalite, Moto])
def test_out_and_in_again(kind: type[Server], tmp_path: Path) -> None:
    with local() as ours, running(kind(tmp_path / "server")) as theirs:
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
        tags = [{"Key": "team", "Value": "shop"}]
        ours.create_table(TableName="orders", StreamSpecification=stream, Tags=tags, **DEFINITION)
        client = ours.client()
        live = {"Enabled": True, "AttributeName": "until"}
        client.update_time_to_live(TableName="orders", TimeToLiveSpecification=live)
        fill(client, "orders", ITEMS)
        told = shell(
            f"quorate copy --from {ours.endpoint} --to {theirs.endpoint} || test $? = 4\n"
            f"quorate copy --from {theirs.endpoint} --to {ours.endpoint} orders=back",
            tmp_path,
        )
        print(f"\n{kind.program}:\n{told}")
        assert told.count(f"{ITEMS} items copied; both tables have the same items") == 2
        assert items(client, "back") == items(client, "orders")
        back = client.describe_table(TableName="back")["Table"]
        for indexes in ("GlobalSecondaryIndexes", "LocalSecondaryIndexes"):
            assert DEFINITION[indexes][0].items() <= back[indexes][0].items()
        assert back["BillingModeSummary"]["BillingMode"] == "PAY_PER_REQUEST"
        assert client.list_tags_of_resource(ResourceArn=back["TableArn"])["Tags"] == tags
        has_live = (
            "AttributeName"
            in client.describe_time_to_live(TableName="back")["TimeToLiveDescription"]
        )
        assert has_live != ("not copied: time to live" in told)
        assert ("StreamSpecification" in back) != ("not copied: the stream" in told)


def test_the_four_steps_with_another_quorate_in_the_place_of_aws(
    tmp_path: Path, monkeypatch
) -> None:
    page = (ROOT / "docs/run/copying.md").read_text()
    section = page.partition("## From AWS")[2].partition("\n## ")[0]
    steps = [textwrap.dedent(each) for each in re.findall(r"```sh\n(.*?)```", section, re.DOTALL)]
    export, describe = steps[0].strip().splitlines()
    increment, _, apply = steps[2].strip().rpartition("\n")
    definition = {k: v for k, v in DEFINITION.items() if k != "LocalSecondaryIndexes"}
    definition["AttributeDefinitions"] = [
        a for a in definition["AttributeDefinitions"] if a["AttributeName"] != "l"
    ]
    (tmp_path / "orders.json").write_text(json.dumps({"TableName": "orders", **definition}))
    with running(Moto(tmp_path / "s3")) as store:
        store.make_bucket("moving")
        monkeypatch.setenv("AWS_ENDPOINT_URL_S3", store.endpoint)
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", store.key_id)
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", store.secret)
        with local("--buckets=s3") as old, local("--buckets=s3") as new:
            old.create_table(TableName="orders", Tags=[{"Key": "a", "Value": "b"}], **definition)
            source, target = old.client(), new.client()
            recovery = {"PointInTimeRecoveryEnabled": True}
            source.update_continuous_backups(
                TableName="orders", PointInTimeRecoverySpecification=recovery
            )
            fill(source, "orders", 200)
            # The CLI cuts the fraction off the export's time, which must still lie after recovery began.
            old.clock.advance(seconds=2)
            variables = store.environment | {
                "AWS_ENDPOINT_URL_DYNAMODB": old.endpoint,
                "QUORATE": new.endpoint,
                "TABLE_ARN": source.describe_table(TableName="orders")["Table"]["TableArn"],
            }

            def exported(command: str) -> dict[str, Any]:
                arn = json.loads(shell(command, tmp_path, **variables))["ExportDescription"][
                    "ExportArn"
                ]
                patience = {"Delay": 0.5, "MaxAttempts": 240}
                source.get_waiter("export_completed").wait(ExportArn=arn, WaiterConfig=patience)
                variables["EXPORT_ARN"] = arn
                return json.loads(shell(describe, tmp_path, **variables))["ExportDescription"]

            variables["SINCE"] = str(exported(export)["ExportTime"])
            arn = json.loads(shell(steps[1], tmp_path, **variables))["ImportTableDescription"][
                "ImportArn"
            ]
            target.get_waiter("import_completed").wait(
                ImportArn=arn, WaiterConfig={"Delay": 0.5, "MaxAttempts": 240}
            )
            for number, more in enumerate(("", " --export-format ION")):
                source.put_item(TableName="orders", Item=item_of(500 + number))
                source.put_item(
                    TableName="orders", Item=item_of(9) | {"g": {"S": f"round {number}"}}
                )
                source.delete_item(
                    TableName="orders", Key={k: item_of(number)[k] for k in ("pk", "sk")}
                )
                variables["UNTIL"] = str(int(old.clock.advance(minutes=20)) - 60)
                exported(increment + more)
                variables["SINCE"] = variables["UNTIL"]
                print(shell(apply, tmp_path, **variables), end="")
                assert items(target, "orders") == items(source, "orders")
            last = steps[3].replace("--from aws --from-region eu-west-1", f"--from {old.endpoint}")
            assert old.endpoint in last
            assert shell(last, tmp_path, **variables) == "orders: settings copied\n"
            assert "ENABLED" in str(
                target.describe_continuous_backups(TableName="orders")[
                    "ContinuousBackupsDescription"
                ]["PointInTimeRecoveryDescription"]
            )
            arn = target.describe_table(TableName="orders")["Table"]["TableArn"]
            assert target.list_tags_of_resource(ResourceArn=arn)["Tags"] == [
                {"Key": "a", "Value": "b"}
            ]
