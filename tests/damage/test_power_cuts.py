"""Power cuts around the first start, on real processes whose syncs a model sees (`tests.support.power_cuts`)."""

import subprocess
import sys
from contextlib import closing, contextmanager

import boto3
import pytest

from storagenode.engines.leveldb.engine import LevelEngine
from tests.cluster.harness import CREDENTIALS, ROOT, LocalCluster
from tests.local.process import running_local
from tests.support.power_cuts import in_children, restored

pytestmark = pytest.mark.needs("cc")

ENGINE = """
import pathlib, sys
from storagenode.engines.leveldb.engine import LevelEngine
for value in (b"1", b"2"):
    engine = LevelEngine(pathlib.Path(sys.argv[1]))
    engine.write([(b"key", value)], sync=True)
    engine.close()
"""


def test_a_store_opens_after_a_cut_at_any_sync_of_its_first_starts(tmp_path):
    (root := tmp_path / "disk").mkdir()
    with in_children(root, keeps_cuts=True) as disk:
        subprocess.run([sys.executable, "-c", ENGINE, root / "engine"], cwd=ROOT, check=True)

    def value_after(state):
        with closing(LevelEngine(restored(state, tmp_path) / "engine")) as engine:
            return engine.get(b"key")

    # The thousand names of `leveldb.unmapped`'s table are of no interest, and slow to restore.
    states = [{k: v for k, v in each.items() if "/unmapped" not in k} for each in disk.cuts]
    distinct = [each for at, each in enumerate(states) if each not in states[:at]]
    assert set(map(value_after, distinct)) == {None, b"1", b"2"}
    assert value_after(disk.cut()) == b"2"


@contextmanager
def local(data_dir):
    with running_local("--data-dir", str(data_dir)) as server:
        yield server.http


@contextmanager
def up(data_dir):
    command = [sys.executable, "-m", "admin", "up", "--data-dir", data_dir]
    command += ["--http-port", "0", "--grpc-port", "0"]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert any("quorate: ready" in line for line in process.stdout)
            yield LocalCluster(data_dir).http
        finally:
            process.terminate()
            process.communicate()


def client_of(endpoint):
    signing = CREDENTIALS | {"region_name": "us-east-1"}
    return closing(boto3.client("dynamodb", endpoint_url=endpoint, **signing))


@pytest.mark.parametrize("running", [local, up])
def test_the_first_writes_to_a_new_directory_outlast_a_cut(tmp_path, running):
    (root := tmp_path / "disk").mkdir()
    with (
        in_children(root, keeps_cuts=False) as disk,
        running(root / "new/data") as endpoint,
        client_of(endpoint) as client,
    ):
        client.create_table(
            TableName="things",
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "N"}],
            BillingMode="PAY_PER_REQUEST",
        )
        client.get_waiter("table_exists").wait(
            TableName="things", WaiterConfig={"Delay": 1, "MaxAttempts": 90}
        )
        for number in range(20):
            client.put_item(TableName="things", Item={"pk": {"N": str(number)}})
        state = disk.cut()
    after = restored(state, tmp_path)
    with running(after / "new/data") as endpoint, client_of(endpoint) as client:
        assert client.scan(TableName="things", ConsistentRead=True)["Count"] == 20
    assert not list(after.rglob("*damaged*"))
