"""Admins share the triggers, and say how they go."""

import json
import os
import subprocess
import sys
from contextlib import closing

import boto3

from tests.chaos.triggers import counters_with_functions
from tests.cluster.harness import CREDENTIALS, ROOT, http_get, running_cluster, split_partitions
from tests.cluster.operators import second_admin
from tests.support.triggers import connect, create_table, put, zip_function
from tests.support.waiting import wait_until

WRITES = """
import boto3
def handler(event, context):
    for record in event["Records"]:
        assert record["dynamodb"]["Keys"]["pk"]["S"] != "x", "\\x1b[2Jbad item"
        boto3.client("dynamodb").put_item(TableName="copies", Item=record["dynamodb"]["NewImage"])
"""


def command(cluster, *arguments):
    words = [sys.executable, "-m", "admin", "triggers", "--data-dir", cluster.data_dir, *arguments]
    return subprocess.run(words, cwd=ROOT, capture_output=True, text=True, check=False)


def triggers(cluster):
    return json.loads(command(cluster, "--json").stdout)["triggers"]


def test_admins_come_and_go_and_only_a_kill_repeats_changes(own_cluster):
    def run_by(*admins):
        wait_until(
            lambda: {each["admin"] for each in triggers(own_cluster)} == set(admins),
            90,
            f"at {admins}",
        )

    # All of 16 fall to the same admin once in 30,000 times.
    with counters_with_functions(own_cluster, "counters", 16) as counters:
        with second_admin(own_cluster) as admin:
            run_by("admin-0", "admin-1")
            assert split_partitions(own_cluster, "counters")
            admin.terminate()
            assert admin.wait() == 0
        run_by("admin-0")
        assert not any(each.repeats for each in counters.functions)
        with second_admin(own_cluster):
            run_by("admin-0", "admin-1")
        own_cluster.kill("storage-az1-0")
        assert counters.violations() == []


def test_code_and_positions_outlive_the_cluster_and_failures_are_shown(tmp_path):
    def api(cluster):
        return closing(boto3.client("lambda", endpoint_url=cluster.http, **CREDENTIALS))

    with running_cluster(tmp_path, "--function-code=on") as cluster, api(cluster) as functions:
        create_table(client := cluster.client(), "copies", stream=None)
        zip_function(functions, WRITES, Environment={"Variables": {"PASSWORD": "marked-secret"}})
        uuid = connect(functions, create_table(client), BatchSize=1)
        put(client, "axb")
        wait_until(
            lambda: triggers(cluster)[0]["lag_s"] and triggers(cluster)[0]["failures"], 60, "lag"
        )
        shown = command(cluster)
        assert shown.returncode == 1
        assert "(orders to function function) is held up: Function call failed" in shown.stdout
        assert shown.stdout.endswith("keeps them: see docs/run/runbook.md#quoratetriggerheldup\n")
        assert "AssertionError:  [2Jbad item" in shown.stdout
        labels = f'{{table="orders",target="function function",trigger="{uuid}"}}'
        assert (
            f"quorate_trigger_failing{labels} 1.0"
            in http_get(cluster.process("admin-0")["metrics"])[1]
        )
        client.delete_item(TableName="copies", Key={"pk": {"S": "a"}})
    with running_cluster(tmp_path, "--function-code=on") as cluster, api(cluster) as functions:
        functions.update_event_source_mapping(UUID=uuid, MaximumRetryAttempts=0)
        wait_until(lambda: triggers(cluster)[0]["delivered"] == 2, 60, "delivered")
        assert cluster.client().scan(TableName="copies")["Items"] == [{"pk": {"S": "b"}}]
        shown = command(cluster, uuid[:8])
        assert (shown.returncode, shown.stdout.count("gave up 1 of shardId-")) == (0, 1)
    for file in filter(os.path.isfile, tmp_path.rglob("*")):
        assert not any(mark in file.read_bytes() for mark in (b"marked-secret", b"bad item")), file
