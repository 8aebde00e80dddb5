"""Pastes every advised command into a shell, and asks for advice on 500 tables. It takes minutes.

`pytest tests/cluster/monitoring/test_advice.py -s` also prints how long the large answers took.
`ADVICE_BUSY_TABLES` says how many of the 500 tables have traffic in every minute of 15 days (20).
"""

import asyncio
import os
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path

import pytest

from admin.control.monitoring.advice.service import PAGE_SUBJECTS_MAX
from services.metrics.series import CONSUMED_READS, CONSUMED_WRITES, DAY_S, of_table
from tests.cluster.harness import ROOT
from tests.local.advice.past import running_past
from tests.local.advice.scene import CYCLIC, EXPECTED, create, running_scene, settle, witness
from tests.support.enforcing import ROOT_KEY

pytestmark = pytest.mark.timeout(1800)


def paste(command, folder, **variables):
    environment = {
        "PATH": f"{Path(sys.executable).parent}:/usr/bin:/bin",
        "PYTHONPATH": str(ROOT),
        "HOME": str(folder),
        "AWS_ACCESS_KEY_ID": ROOT_KEY.access_key,
        "AWS_SECRET_ACCESS_KEY": ROOT_KEY.secret_key,
        "AWS_EC2_METADATA_DISABLED": "true",
        **variables,
    }
    return subprocess.run(
        ["sh", "-c", command], cwd=folder, env=environment, capture_output=True, text=True
    )


def test_every_command_works_when_pasted(tmp_path):
    with running_scene(tmp_path) as scene, closing(scene.client("dynamodb")) as db:
        outputs = {}
        for finding in scene.advice()["findings"]:
            done = paste(finding["command"], tmp_path)
            assert done.returncode == 0, (finding["command"], done.stderr)
            outputs[finding["kind"], finding["table_name"], finding["index_name"]] = done.stdout
            settle(scene)
        assert set(outputs) == EXPECTED
        assert outputs["large_items", "tight", ""] == "large\n"

        def table(name):
            return db.describe_table(TableName=name)["Table"]

        assert "idle" not in db.list_tables()["TableNames"]
        assert table("protected")["TableStatus"] == "ACTIVE"
        assert table("steady")["ProvisionedThroughput"]["WriteCapacityUnits"] == 143
        indexes = table("orders")["GlobalSecondaryIndexes"]
        assert {each["IndexName"] for each in indexes} == {"read", "added"}
        limits = table("capped")["OnDemandThroughput"]
        assert limits == {"MaxReadRequestUnits": 5, "MaxWriteRequestUnits": 16}
        assert scene.admin.catalog.view.tables["orders"].global_index("read").is_warm_asked
        with closing(scene.client("application-autoscaling")) as scaling:
            policies = scaling.describe_scaling_policies(ServiceNamespace="dynamodb")
        scaled = [each["ResourceId"] for each in policies["ScalingPolicies"]]
        assert scaled == [f"table/{CYCLIC}"] * 2 + [f"table/{CYCLIC}/index/read"] * 2
        left = {
            (each["kind"], each["table_name"]): each
            for each in scene.advice()["findings"]
            # The advised scan of 399 KB can itself be throttled by that table's one read unit.
            if not each["title"].endswith("throttles reads of table tight")
        }
        followed = {("cheaper_mode", name) for name in ("steady", CYCLIC, "oversized", "rare")}
        followed |= {("unused_index", "orders"), ("throttled", "tight")}
        assert [left[each]["reason"] for each in left.keys() & followed] == []
        assert ("hot_partition_key", "audit-trail") not in left

        command = scene.command("protected")[1].splitlines()[-1]
        assert "set it to the URL of the cluster" in paste(command, tmp_path).stderr
        assert paste(command, tmp_path, QUORATE_ENDPOINT=scene.http).returncode == 0


def test_five_hundred_tables_and_fifteen_days(tmp_path):
    busy = int(os.environ.get("ADVICE_BUSY_TABLES", "20"))
    with running_past(tmp_path, days=15) as past, closing(past.client("dynamodb")) as db:
        names = [f"table-{number:03}" for number in range(500)]
        for name in names:
            create(db, name)
        settle(past)
        past.reach_the_present()
        witness(past)
        for name in names[:busy]:
            for metric in (CONSUMED_READS, CONSUMED_WRITES):
                past.record(
                    of_table(metric, name),
                    lambda at: 600 + abs(at % DAY_S - DAY_S // 2) // 4 + at * 7919 % 2999,
                )
        longest = 0.0

        async def watch():
            """By the loop's own CPU time, which other processes do not disturb."""
            nonlocal longest
            while True:
                before = time.thread_time()
                await asyncio.sleep(0.002)
                longest = max(longest, time.thread_time() - before)

        watching = asyncio.run_coroutine_threadsafe(watch(), past.loop)
        began_s, cpu_s = time.monotonic(), time.process_time()
        advice = past.advice("--days", "15")
        took_s, cpu_s = time.monotonic() - began_s, time.process_time() - cpu_s
        watching.cancel()
    print(
        f"\n500 tables, {busy} busy: {took_s:.1f} s, {cpu_s:.1f} s of CPU with the storage node;"
        f" the loop's longest turn took {longest * 1000:.0f} ms of CPU"
    )
    assert len(names) > PAGE_SUBJECTS_MAX
    assert [table["name"] for table in advice["tables"]] == names
    unused = [each["table_name"] for each in advice["findings"] if each["kind"] == "unused_table"]
    assert unused == names[busy:]
