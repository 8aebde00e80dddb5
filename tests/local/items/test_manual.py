"""Follows the manual's section on changing the schema."""

import os
import re
import subprocess
import sys
from pathlib import Path

from quorate.testing import local
from tests.conformance.tables import create_request
from tests.docs.examples import ROOT, blocks_of
from tests.local.items.served import item
from tests.support.waiting import wait_until

PAGE = ROOT / "docs/run/many-items.md"
OLD = [
    item(pk="old", cust="ada", price="1.50", placed="2026-01-31"),
    item(pk="both", cust="stale", customer="bob", price=7, placed="2026-02-01"),
    item(pk="null", cust={"NULL": True}, price="3", placed="2026-02-02"),
    item(pk="empty", cust="", price="4", placed="2026-02-03"),
]
NEW = {
    "old": item(customer="ada", price={"N": "1.5"}, placed="2026-01-31", placed_month="2026-01"),
    "both": item(customer="bob", price=7, placed="2026-02-01", placed_month="2026-02"),
    "null": item(price=3, placed="2026-02-02", placed_month="2026-02"),
    "empty": item(price=4, placed="2026-02-03", placed_month="2026-02"),
}


def test_a_reader_renames_converts_indexes_and_rekeys(tmp_path):
    section = tmp_path / "section.md"
    section.write_text(PAGE.read_text().split("\n## Changing the schema\n")[1].split("\n## ")[0])
    blocks = blocks_of(section)
    files = [each.text for each in blocks if each.language == "python"]
    for name, text in zip(re.findall(r"`(\w+\.py)`", section.read_text()), files, strict=True):
        (tmp_path / name).write_text(text)
    script = "".join(each.text for each in blocks if each.language == "sh")
    with local() as db:
        client = db.client()
        client.create_table(**create_request("orders", "S"))
        for each in OLD:
            client.put_item(TableName="orders", Item=each)
        environment = {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "HOME": str(tmp_path),
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_DEFAULT_REGION": "us-east-1",
            "AWS_ENDPOINT_URL": db.endpoint,
            "QUORATE_ENDPOINT_URL": db.endpoint,
        }
        done = subprocess.run(
            ["bash", "-euc", script.replace("http://127.0.0.1:8000", db.endpoint)],
            cwd=tmp_path,
            env=environment,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        assert "transactions" not in done.stderr
        for table, key in (("orders", "pk"), ("orders2", "order_id")):
            assert {it.pop(key)["S"]: it for it in client.scan(TableName=table)["Items"]} == NEW

        def is_active() -> bool:
            (index,) = client.describe_table(TableName="orders")["Table"]["GlobalSecondaryIndexes"]
            return index["IndexStatus"] == "ACTIVE"

        wait_until(is_active, 60, "the index")
        assert client.scan(TableName="orders", IndexName="by-customer")["Count"] == 2
