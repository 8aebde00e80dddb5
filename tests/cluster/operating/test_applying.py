"""`quorate apply` as a process, against a real cluster."""

import json
import os
import subprocess
import sys

from tests.cluster.harness import ROOT, running_cluster
from tests.local.applying.templates import PROVISIONED, expiry, index, scaling, template
from tests.support.waiting import wait_until

ORDERS = {"TableName": "orders"}
ITEMS = 50


def test_a_run_that_is_killed_while_an_index_is_built_is_finished_by_the_next(tmp_path):
    file = tmp_path / "template.json"
    command = [
        sys.executable,
        "-m",
        "quorate",
        "apply",
        str(file),
        f"--data-dir={tmp_path / 'data'}",
    ]
    variables = {
        "PATH": os.environ["PATH"],
        "HOME": str(tmp_path),
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    options = {"cwd": ROOT, "env": variables, "stdout": subprocess.PIPE, "text": True}

    def run(*flags):
        return subprocess.run([*command, *flags], check=False, timeout=300, **options)

    def indexes():
        listed = client.describe_table(**ORDERS)["Table"]["GlobalSecondaryIndexes"]
        return {each["IndexName"]: each["IndexStatus"] for each in listed}

    with running_cluster(tmp_path / "data") as cluster:
        client = cluster.client()
        file.write_text(json.dumps(template(index("old"))))
        assert run("--yes").returncode == 0
        for number in range(ITEMS):
            client.put_item(**ORDERS, Item={it: {"S": str(number)} for it in ("pk", "one", "two")})
        written = template(
            index("one"),
            index("two"),
            StreamSpecification={"StreamViewType": "NEW_IMAGE"},
            SSESpecification={"SSEEnabled": True},
            PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True},
            resources=scaling(),
            **expiry("until"),
            **PROVISIONED,
        )
        file.write_text(json.dumps(written))
        assert run().returncode == 3
        assert run("--yes").returncode == 1, "time to live may delete the items"
        command.append("--accept-loss=orders")
        with subprocess.Popen([*command, "--yes"], **options) as killed:
            try:
                assert "  orders: create the index one\n" in killed.stdout
            finally:
                killed.kill()
        assert run("--yes").returncode == 0
        assert indexes() == {"one": "ACTIVE", "two": "ACTIVE"}
        for name in indexes():
            wait_until(
                lambda name=name: client.scan(**ORDERS, IndexName=name)["Count"] == ITEMS, 30, name
            )
        again = run("--yes")
        assert (again.returncode, again.stdout.endswith("Nothing to do.\n")) == (0, True)
