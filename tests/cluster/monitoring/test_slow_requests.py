"""The log of slow requests on a real cluster whose nodes are paused. The tests run in their order."""

import json
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from unittest import mock

import grpc
import pytest
from botocore.exceptions import ClientError

from catalog.tables.system_tables import TOKENS_TABLE
from quorate import dynamodb_pb2, dynamodb_pb2_grpc
from router.slow_requests.log import BURST, ENTRIES_PER_S
from router.transports.grpc_calls.failures import REQUEST_ID_KEY
from tests.cluster.harness import ROOT, http_get, running_cluster
from tests.local.console.calls import call, create_table
from tests.support.dax import BareClient, DaxRefusal, create_cluster
from tests.support.enforcing import ROOT_KEY, Server
from tests.support.ports import free_ports
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(600)

TIMEOUT_S = 120
MARK = "MARKED"
KEY = {"pk": {"S": f"{MARK}-key"}}
ITEM = KEY | {f"{MARK}_name": {"S": f"{MARK}-value"}}
SECRETS = (MARK, ROOT_KEY.secret_key, "Signature=")


class Scene:
    """A cluster that enforces signatures, with a table `items` of one partition."""

    def __init__(self, cluster, dax_port):
        self.cluster, self.dax_port = cluster, dax_port
        self.server = Server(cluster.http, cluster.grpc)
        self.db = self.server.client("dynamodb", max_pool_connections=100)
        self.nodes = [each["name"] for each in cluster.processes("storagenode")]
        self.credentials = cluster.data_dir / "credentials"
        self.credentials.write_text(
            f"[default]\naws_access_key_id = {ROOT_KEY.access_key}\naws_secret_access_key = {ROOT_KEY.secret_key}\n"
        )
        with closing(self.server.client("dynamodb", retries={"total_max_attempts": 10})) as patient:
            create_table(patient, "items", Tags=[{"Key": "quorate:partitions", "Value": "1"}])
            patient.put_item(TableName="items", Item=ITEM)
        with closing(self.server.client("dax", retries={"total_max_attempts": 10})) as dax:
            create_cluster(dax)
        self.group = json.loads(self.quorate("partitions", "items", "--json").stdout)[0]["group"]

    def quorate(self, *arguments):
        where = ("--data-dir", self.cluster.data_dir, "--credentials", self.credentials)
        command = [sys.executable, "-m", "admin", *arguments, *where]
        return subprocess.run(
            command, cwd=ROOT, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
        )

    def shown(self, *arguments):
        """A run of the command in which all routers have answered. It waits only a moment for a storage node."""

        def answered():
            done = self.quorate("slow-requests", *arguments)
            return done.returncode == 0 and done

        return wait_until(answered, TIMEOUT_S, "the routers answer")

    def read(self, *arguments):
        return json.loads(self.shown("--json", "--last=500", *arguments).stdout)

    def lines(self, message):
        lines = self.cluster.log_path.read_text().splitlines()
        return [
            json.loads(line[line.index("{") :])
            for line in lines
            if f'"message": "{message}"' in line
        ]

    @contextmanager
    def paused(self, *names):
        for name in names:
            self.cluster.pause(name)
        try:
            yield
        finally:
            for name in names:
                self.cluster.resume(name)

    def send(self, method, **members):
        """Return the request id of the answer, whether it is a success or an error."""
        try:
            answer = getattr(self.db, method)(**members)
        except ClientError as error:
            answer = error.response
        return answer["ResponseMetadata"]["RequestId"]


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    (port,) = free_ports(1)
    flags = (
        "--no-restart",
        "--routers=1",
        "--log-format=json",
        "--auth=enforce",
        f"--dax-ports={port}",
    )
    variables = {
        "QUORATE_ROOT_ACCESS_KEY_ID": ROOT_KEY.access_key,
        "QUORATE_ROOT_SECRET_ACCESS_KEY": ROOT_KEY.secret_key,
    }
    with (
        mock.patch.dict(os.environ, variables),
        running_cluster(tmp_path_factory.mktemp("slow"), *flags) as cluster,
    ):
        scene = Scene(cluster, port)
        with closing(scene.db):
            yield scene


def test_a_paused_leader_is_named_with_its_partition_the_attempts_and_the_time(scene):
    def entry_of_a_put_to_a_paused_leader():
        """None if the leader was replaced before the put reached it, or so quickly that the put was not slow."""
        leader = wait_until(lambda: scene.cluster.leader_of(scene.group), TIMEOUT_S, "a leader")
        scene.send("put_item", TableName="items", Item=ITEM)  # the router learns who leads
        with scene.paused(leader):
            request_id = scene.send("put_item", TableName="items", Item=ITEM)
            for entry in scene.read("--request-id", request_id)["requests"]:
                silent = [wait for wait in entry["waits"] if wait["outcome"] == "no answer"]
                if not entry["error"] and silent and silent[0]["node"] == leader:
                    return entry, silent[0]
        return None

    entry, silent = wait_until(entry_of_a_put_to_a_paused_leader, TIMEOUT_S, "a slow put")
    assert (entry["operation"], entry["tables"]) == ("PutItem", ["items"])
    assert (entry["caller"], entry["source_ip"]) == ("arn:aws:iam::000000000000:root", "127.0.0.1")
    partition = {"group": scene.group, "table": "items", "index": "", "attempts": entry["attempts"]}
    assert entry["partitions"] == [partition]
    assert entry["attempts"] >= 2
    assert silent["group"] == scene.group
    assert sum(part["ms"] for part in entry["spent"]) == entry["duration_ms"] >= 250
    # A router on a starved machine takes the blame for the time in which it stood still.
    assert {"node", "router"} & {part["cause"] for part in entry["spent"]}

    shown = scene.shown("--request-id", entry["request_id"]).stdout
    print(shown)
    assert f"Attempts at partition {scene.group} of items: {entry['attempts']}" in shown
    assert silent["node"] in shown
    (line,) = [
        each for each in scene.lines("slow request") if each["request_id"] == entry["request_id"]
    ]
    assert (line["waits"], line["spent"]) == (entry["waits"], entry["spent"])


def test_without_a_majority_every_transport_is_logged_and_read_and_nothing_marked_is_found(scene):
    def by_grpc():
        request = dynamodb_pb2.PutItemRequest(table_name="items")
        request.item.attributes["pk"].s = MARK
        with closing(scene.server.channel()) as channel, pytest.raises(grpc.RpcError) as failure:
            dynamodb_pb2_grpc.DynamoDBStub(channel).PutItem(request)
        return dict(failure.value.trailing_metadata())[REQUEST_ID_KEY]

    def by_dax():
        with pytest.raises(DaxRefusal):
            dax.call("DeleteItem", b"items", MARK.encode(), None)

    def is_dax_ready():
        with suppress(DaxRefusal):
            return dax.call("DefineKeySchema", b"items")
        return False

    condition = {"ConditionExpression": f"attribute_exists({MARK}_name)"}
    over_http = {
        "PutItem": ("put_item", {"TableName": "items", "Item": ITEM, **condition}),
        "BatchWriteItem": (
            "batch_write_item",
            {"RequestItems": {"items": [{"PutRequest": {"Item": ITEM}}]}},
        ),
        "TransactWriteItems": (
            "transact_write_items",
            {"TransactItems": [{"Delete": {"TableName": "items", "Key": KEY}}]},
        ),
        "ExecuteStatement": (
            "execute_statement",
            {"Statement": f"INSERT INTO items VALUE {{'pk': '{MARK}'}}"},
        ),
    }
    with closing(BareClient(scene.dax_port).sign_in()) as dax, ThreadPoolExecutor(8) as pool:
        wait_until(is_dax_ready, TIMEOUT_S, "DAX serves")
        # The first transaction creates the table of tokens.
        scene.send(
            "transact_write_items", TransactItems=[{"Put": {"TableName": "items", "Item": ITEM}}]
        )
        # A leader that runs would rightly answer a write that changes nothing, for as long as its lease lasts.
        leader = wait_until(lambda: scene.cluster.leader_of(scene.group), TIMEOUT_S, "a leader")
        with scene.paused(leader, next(node for node in scene.nodes if node != leader)):
            sent = {
                ("HTTP", name): pool.submit(scene.send, method, **members)
                for name, (method, members) in over_http.items()
            }
            sent["gRPC", "PutItem"] = pool.submit(by_grpc)
            pool.submit(by_dax).result()
            ids = {kind: each.result() for kind, each in sent.items()}
            found = scene.read()
    by_id = {each["request_id"]: each for each in found["requests"]}
    (of_dax,) = [each for each in found["requests"] if each["operation"] == "DeleteItem"]
    for kind, entry in [
        *((kind, by_id[each]) for kind, each in ids.items()),
        (("DAX", "DeleteItem"), of_dax),
    ]:
        assert (entry["transport"], entry["operation"]) == kind
        assert entry["tables"] == ["items"]
        first = entry["partitions"][0]
        is_token_partition = (kind[1], first["table"]) == ("TransactWriteItems", TOKENS_TABLE)
        assert first["group"] == scene.group or is_token_partition
        assert entry["error"]
        assert entry["attempts"] >= 1

    def in_console():
        answer = call(scene.cluster.http, "SlowRequests")
        return answer if answer.get("requests") else None

    table = scene.shown().stdout
    print(table)
    places = {
        "log": json.dumps(scene.lines("slow request")),
        "table": table,
        "waits": scene.shown("--waits").stdout,
        "json": json.dumps(found),
        "console": json.dumps(wait_until(in_console, TIMEOUT_S, "the console's answer")),
    }
    for name, text in places.items():
        assert all(each in text for each in ids.values()), name
        assert not [secret for secret in SECRETS if secret in text], name


def test_a_flood_is_logged_at_a_bounded_rate_and_the_rest_is_counted(scene):
    def counted():
        text = http_get(scene.cluster.processes("router")[0]["metrics"], 30)[1]
        prefix = "\nquorate_router_slow_requests_total{outcome="
        return [
            int(float(text.partition(f'{prefix}"{each}"}} ')[2].split()[0]))
            for each in ("logged", "dropped")
        ]

    flood, (logged_before, dropped_before) = 2 * BURST, counted()
    began = time.monotonic()
    with scene.paused(*scene.nodes[:2]), ThreadPoolExecutor(flood) as pool:
        list(pool.map(lambda _: scene.send("put_item", TableName="items", Item=ITEM), range(flood)))
    logged, dropped = counted()
    assert logged - logged_before + dropped - dropped_before == flood
    assert logged - logged_before <= BURST + (time.monotonic() - began) * ENTRIES_PER_S
    assert dropped
    assert [router["dropped"] for router in scene.read()["routers"]] == [dropped]
    assert f"rate limit: {dropped}" in scene.shown().stderr

    def told():
        return sum(each["count"] for each in scene.lines("slow requests were dropped"))

    scene.cluster.terminate("router-0")  # which says at once what it has dropped
    wait_until(lambda: told() == dropped, TIMEOUT_S, "the log says what was dropped")
    assert len(scene.lines("slow request")) == logged


def test_what_is_missing_is_said(scene):
    done = scene.quorate("slow-requests")
    assert (done.returncode, done.stdout) == (1, "")
    assert "no router was found" in done.stderr or "router-0 is left out" in done.stderr
    scene.cluster.kill("admin-0")
    done = scene.quorate("slow-requests")
    assert done.returncode == 1
    assert "logs of the routers" in done.stderr
