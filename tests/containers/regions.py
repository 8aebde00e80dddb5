"""Two regions in containers: a table with replicas in both, and a region that goes and returns."""

from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config

from tests.chaos.containers import ContainerCluster
from tests.support.waiting import wait_until

TABLE = "songs"
HERE, THERE = ("us", "us-east-1"), ("eu", "eu-west-1")
READY_S = 60.0


class Regions:
    """Both, as containers of one project."""

    def __init__(self, cluster: ContainerCluster, directory: Path) -> None:
        self._ca_file = directory / "regions-ca.crt"
        self._cluster = cluster
        self._here, self._there = (self._client(*region) for region in (HERE, THERE))

    def _client(self, short: str, region: str) -> Any:
        endpoint = self._cluster.process(f"router-{short}")["http"]
        access = self._cluster.access
        assert access is not None
        self._ca_file.write_text(access.authorities)
        session = boto3.Session(access.key_id, access.secret, region_name=region)
        config = Config(retries={"max_attempts": 8})
        return session.client(
            "dynamodb", endpoint_url=endpoint, verify=str(self._ca_file), config=config
        )

    def replicate(self) -> str:
        """Make a table with a replica, and write in both regions."""
        here, there = self._here, self._there
        here.create_table(
            TableName=TABLE,
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        here.get_waiter("table_exists").wait(TableName=TABLE, WaiterConfig={"Delay": 1})
        self.put(here, 50)
        here.update_table(TableName=TABLE, ReplicaUpdates=[{"Create": {"RegionName": THERE[1]}}])
        wait_until(self._is_active, READY_S, "the replica is there", 0.5)
        self.put(there, 100, first=50)
        wait_until(lambda: self.count(here) == 100, READY_S, "both have all items", 0.2)
        return self.compare()

    def put(self, client: Any, end: int, first: int = 0) -> None:
        """Write items with these numbers."""
        for number in range(first, end):
            client.put_item(TableName=TABLE, Item={"pk": {"S": f"{number}"}})

    def count(self, client: Any) -> int:
        """Items in a region."""
        found: int = client.scan(TableName=TABLE, ConsistentRead=True, Select="COUNT")["Count"]
        return found

    def _is_active(self) -> bool:
        table = self._here.describe_table(TableName=TABLE)["Table"]
        return bool(table["TableStatus"] == "ACTIVE")

    def compare(self) -> str:
        """What `quorate regions compare` says; it fails unless both are identical."""
        admin = self._cluster.process("admin-us")
        words = ("quorate", "regions", "compare", TABLE)
        return self._cluster.engine.run("exec", admin["container"], *words).strip()

    def lose_one(self) -> str:
        """End everything of the other region, write here, and start it again."""
        for role in ("storage", "router", "admin"):
            self._cluster.kill(f"{role}-{THERE[0]}")
        self.put(self._here, 400, first=100)
        self._cluster.heal()
        wait_until(lambda: self.count(self._there) == 400, READY_S, "it has caught up", 0.2)
        return self.compare()
