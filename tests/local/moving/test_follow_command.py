"""`quorate copy --follow` as a process, between two regions of one `quorate local`."""

import json
import os
import re
import signal
import subprocess
import sys
import threading
from contextlib import closing

import pytest

from cli.client.endpoints import Endpoint
from cli.client.replicator_state import Phase, StateTable
from quorate.testing import local
from runtime.process.key_files import KeyPair
from tests.cluster.harness import ROOT, http_get
from tests.docs.examples import blocks_of
from tests.local.backups.test_copy_command import DEFINITION, fill, item_of, items
from tests.support import vectors
from tests.support.keyed_tables import INACCESSIBLE, definition, settled, under
from tests.support.waiting import wait_until

PAGE = ROOT / "docs/run/moving.md"
REGIONS = ("us-east-1", "eu-west-1")
TIMEOUT_S = 60


def stream(view="NEW_IMAGE"):
    return {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": view}}


def key_of(number):
    return {name: item_of(number)[name] for name in ("pk", "sk")}


class Run:
    """One process of the command."""

    def __init__(self, command, environment, log):
        self._log = log
        with log.open("w") as out:
            self.process = subprocess.Popen(
                command, env=environment, stdout=out, stderr=subprocess.STDOUT
            )

    @property
    def text(self):
        return self._log.read_text()

    def wait(self, condition, what):
        def is_met():
            has_ended = self.process.poll() is not None
            found = condition()
            assert found or not has_ended, self.text
            return found

        return wait_until(is_met, TIMEOUT_S, what)

    def await_text(self, pattern):
        return self.wait(lambda: re.search(pattern, self.text), f"it says {pattern}")

    def end(self, number=None):
        """Return the exit code, after a signal if one is given."""
        if number is not None:
            self.process.send_signal(number)
        code = self.process.wait(TIMEOUT_S)
        assert "Traceback" not in self.text
        return code


class Sides:
    """Two regions with boto3 clients, and the runs of the command from the first to the second."""

    def __init__(self, server, folder):
        self.source, self.target = (server.regions[each] for each in REGIONS)
        self.old, self.new = self.source.client(), self.target.client()
        self.environment = {"HOME": str(folder), "AWS_EC2_METADATA_DISABLED": "true"}
        self.environment |= {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT)}
        options = self.target.client_options
        key = KeyPair(options["aws_access_key_id"], options["aws_secret_access_key"])
        self._endpoint = Endpoint(self.target.endpoint, REGIONS[1], key, threading.Event())
        self.states = StateTable(self._endpoint)
        self._folder, self._runs = folder, []

    def close(self):
        for run in self._runs:
            run.process.kill()
            run.process.wait()
        self._endpoint.close()

    def follow(self, *words):
        command = [sys.executable, "-m", "quorate", "copy", "--follow", "--lease=2", *words]
        command += ["--from", self.source.endpoint, "--to", self.target.endpoint]
        self._runs.append(Run(command, self.environment, self._folder / f"{len(self._runs)}.log"))
        return self._runs[-1]

    def progress(self, name="orders"):
        row = self.states.read(name)
        return row and row.state.progress

    def drain(self, run, *names):
        names = names or ("orders",)
        run.wait(lambda: all(map(self.progress, names)), "it has stored its state")
        tokens = {name: self.states.ask_to_drain(name) for name in names}
        for name, token in tokens.items():
            run.wait(lambda n=name, t=token: self.states.read(n).state.drained == t, "a drain")

    def change(self, table, version):
        """Overwrite, delete and add some items."""
        for number in range(version, 400, 17):
            self.old.put_item(TableName=table, Item=item_of(number) | {"v": {"N": str(version)}})
            self.old.delete_item(TableName=table, Key=key_of(number + 5))

    def assert_equal(self, table="orders"):
        assert items(self.new, table) == items(self.old, table) != []


@pytest.fixture(scope="module")
def buckets(tmp_path_factory):
    return tmp_path_factory.mktemp("buckets")


@pytest.fixture(scope="module")
def server(buckets):
    with local(f"--regions={','.join(REGIONS)}", f"--buckets={buckets}") as database:
        yield database


@pytest.fixture
def sides(server, tmp_path):
    server.reset()
    with closing(Sides(server, tmp_path)) as made:
        yield made


@pytest.fixture
def rolling(tmp_path):
    """Sides whose shards end every other second."""
    with (
        local(f"--regions={','.join(REGIONS)}", "--stream-shard-age=2") as server,
        closing(Sides(server, tmp_path)) as made,
    ):
        yield made


def test_it_resumes_after_kill_in_each_phase_and_keeps_a_second_follower_out(rolling):
    sides = rolling
    sides.source.create_table(TableName="orders", **DEFINITION)
    fill(sides.old, "orders", 2000)
    run = sides.follow("--read-units=1", "--enable-stream")
    run.wait(lambda: (progress := sides.progress()) and progress.loaded > 1, "a part is loaded")
    assert run.end(signal.SIGKILL) == -signal.SIGKILL
    assert sides.progress().phase is Phase.LOADING

    # An item that the load has passed shows whether it begins again.
    (passed,) = (each.after for each in sides.states.read("orders").state.segments)
    sides.new.delete_item(TableName="orders", Key=passed)
    run = sides.follow()
    run.await_text("resumes the load(?s:.*)has loaded 2,000 items")
    assert "Item" not in sides.new.get_item(TableName="orders", Key=passed, ConsistentRead=True)
    sides.old.delete_item(TableName="orders", Key=passed)

    sides.change("orders", 1)
    run.wait(lambda: sides.progress().changes >= 40, "changes have arrived")
    assert run.end(signal.SIGKILL) == -signal.SIGKILL
    sides.change("orders", 2)

    with sides.source.record() as requests:
        run = sides.follow("--lease=8")  # which a busy machine renews in time
        run.await_text("resumes following(?s:.*)ready for the switch")
    requests.assert_no_scan()
    second = sides.follow()
    assert second.end() == 1
    assert "another follower is running for orders" in second.text
    sides.change("orders", 3)
    run.wait(lambda: items(sides.new, "orders") == items(sides.old, "orders"), "equal tables")

    assert run.end(signal.SIGTERM) == 130
    row = sides.states.read("orders")
    assert row.holder == ""
    assert any(each.is_done for each in row.state.shards.values()), "shards have rolled over"


def test_all_tables_follow_with_each_view_and_the_metrics_tell(sides):
    names = ("NEW_IMAGE", "NEW_AND_OLD_IMAGES", "KEYS_ONLY", "OLD_IMAGE", "none")
    for name in names:
        sides.source.create_table(
            TableName=name, **DEFINITION, **(stream(name) if name != "none" else {})
        )
        fill(sides.old, name, 50)
    sides.source.create_table(**vectors.table(vectors.index(), name="near"), **stream())
    live = {"Enabled": True, "AttributeName": "until"}
    sides.old.update_time_to_live(TableName="none", TimeToLiveSpecification=live)
    sides.source.faults.throttle(operation=("Scan", "BatchGetItem"), probability=0.2)
    sides.target.faults.unprocessed(operation="BatchWriteItem", probability=0.2)

    run = sides.follow("--enable-stream", "--metrics=0")
    url = run.await_text(r"metrics: (\S+)\n")[1]
    run.await_text("none: has loaded 50 items")
    for name in names:
        sides.change(name, 1)
    sides.old.put_item(TableName="near", Item=vectors.item("a", [1, 2]))
    expired = item_of(2) | {"until": {"N": str(int(sides.source.clock.now()) - 10)}}
    sides.old.put_item(TableName="none", Item=expired)
    run.wait(lambda: sides.progress("none").expiries == 1, "the expiry has arrived")
    sides.drain(run, *names, "near")
    sides.source.faults.clear()
    for name in names:
        sides.assert_equal(name)
    near = sides.target.client().describe_table(TableName="near")["Table"]
    assert [each["IndexName"] for each in near["VectorIndexes"]] == ["near"]
    assert sides.new.scan(TableName="near")["Items"] == [vectors.item("a", [1, 2])]

    assert "none: will hold back until the switch: time to live\n" in run.text
    assert "StreamSpecification" not in sides.new.describe_table(TableName="KEYS_ONLY")["Table"]
    live = sides.new.describe_time_to_live(TableName="none")["TimeToLiveDescription"]
    assert live["TimeToLiveStatus"] == "DISABLED"

    ready = 'quorate_follow_ready{table="none"} 1.0'
    metrics = run.wait(lambda: ready in (text := http_get(url, 20)[1]) and text, "it is ready")
    assert 'quorate_follow_loaded_items_total{table="none"} 50.0' in metrics
    served = set(re.findall(r"^quorate_\w+", metrics, re.MULTILINE))
    assert served == set(re.findall(r"quorate_follow_\w+", PAGE.read_text()))

    for name in (*names, "near"):
        sides.states.ask_to_end(name)
    assert run.end() == 0
    again = sides.follow("none")
    assert again.end() == 1
    assert "has been switched to" in again.text


def test_it_loads_from_an_export_that_has_no_filter(sides, buckets):
    sides.source.create_table(TableName="orders", **DEFINITION, **stream())
    enabled = {"PointInTimeRecoveryEnabled": True}
    sides.old.update_continuous_backups(
        TableName="orders", PointInTimeRecoverySpecification=enabled
    )
    fill(sides.old, "orders", 100)
    arn = sides.old.describe_table(TableName="orders")["Table"]["TableArn"]

    def exported(bucket, **members):
        (buckets / bucket).mkdir()
        answer = sides.old.export_table_to_point_in_time(TableArn=arn, S3Bucket=bucket, **members)
        named = {"ExportArn": answer["ExportDescription"]["ExportArn"]}
        wait_until(
            lambda: (
                sides.old.describe_export(**named)["ExportDescription"]["ExportStatus"]
                == "COMPLETED"
            ),
            TIMEOUT_S,
            "the export",
        )
        return f"--from-export={buckets / bucket}"

    run = sides.follow(exported("part", FilterSpecification={"ProjectionExpression": "pk, sk"}))
    assert run.end() == 1
    assert "has a filter" in run.text
    assert sides.new.list_tables()["TableNames"] == []

    whole = exported("whole", ExportFormat="ION")
    sides.change("orders", 1)
    with sides.source.record() as requests:
        run = sides.follow(whole)
        sides.drain(run)
    requests.assert_no_scan()
    sides.assert_equal()


def test_a_locked_key_at_either_side_stops_it_by_name_and_loses_nothing(sides):
    keys = []
    for side, more in ((sides.source, stream("KEYS_ONLY")), (sides.target, {})):
        keys.append(side.kms_client().create_key()["KeyMetadata"]["Arn"])
        side.create_table(**definition("orders", SSESpecification=under(keys[-1]), **more))
    for side, key in zip((sides.source, sides.target), keys, strict=True):
        run = sides.follow("orders")
        run.await_text("ready for the switch")
        run.process.send_signal(signal.SIGSTOP)
        sides.old.put_item(TableName="orders", Item={"pk": {"S": key}})
        side.kms_client().disable_key(KeyId=key)
        settled(side.client(), "orders", INACCESSIBLE)
        assert run.end(signal.SIGCONT) == 1
        assert "KMS key disabled" in run.text
        assert "refuses the item" not in run.text
        side.kms_client().enable_key(KeyId=key)
        settled(side.client(), "orders")
    sides.drain(sides.follow("orders"))
    assert sorted(
        each["pk"]["S"] for each in sides.new.scan(TableName="orders")["Items"]
    ) == sorted(keys)


def test_replicas_of_one_global_table_are_refused(sides):
    sides.source.create_table(**definition("orders", **stream("NEW_AND_OLD_IMAGES")))
    sides.old.update_table(
        TableName="orders", ReplicaUpdates=[{"Create": {"RegionName": REGIONS[1]}}]
    )
    wait_until(lambda: sides.new.list_tables()["TableNames"], TIMEOUT_S, "the replica")
    for client in (sides.old, sides.new):
        settled(client, "orders")
    run = sides.follow()
    assert run.end() == 1
    assert "replicas of one global table" in run.text


def test_the_manuals_permissions_are_enough(tmp_path):
    lists = [json.loads(each.text) for each in blocks_of(PAGE) if each.language == "json"]
    with (
        local(f"--regions={','.join(REGIONS)}", "--auth=enforce") as server,
        closing(Sides(server, tmp_path)) as sides,
    ):
        for name, side, actions in zip(
            ("FROM", "TO"), (sides.source, sides.target), lists, strict=True
        ):
            statement = {"Effect": "Allow", "Action": actions, "Resource": "*"}
            user = side.create_user(name, {"Version": "2012-10-17", "Statement": [statement]})
            for part in ("access_key_id", "secret_access_key"):
                variable = f"QUORATE_{name}_{part.upper()}"
                sides.environment[variable] = user.client_options[f"aws_{part}"]
        tags = [{"Key": "team", "Value": "shop"}]
        sides.source.create_table(
            TableName="orders", Tags=tags, **DEFINITION, **stream("KEYS_ONLY")
        )
        fill(sides.old, "orders", 30)
        run = sides.follow("orders")
        sides.change("orders", 1)
        sides.drain(run)
        sides.assert_equal()
        arn = sides.new.describe_table(TableName="orders")["Table"]["TableArn"]
        assert sides.new.list_tags_of_resource(ResourceArn=arn)["Tags"] == tags
        assert run.end(signal.SIGINT) == 130
        assert sides.follow("orders", "--forget").end() == 0
        assert sides.states.read("orders") is None
