"""What DAX's caches promise, its permissions and its control API, through the Python client."""

import json
import socket
from contextlib import ExitStack, closing, suppress

import boto3
import pytest
from botocore.credentials import Credentials

from cli.main import main
from quorate.testing import local
from services.dax.control import OPERATIONS
from services.dax.wire.cbor import encode
from services.dax.wire.methods import MAGIC
from tests.conformance.tables import create_request
from tests.local.permissions.harness import allow, only
from tests.support.dax import JavaScriptClient, create_cluster, dax_client
from tests.support.enforcing import ROOT_KEY, running_with_root_key
from tests.support.ports import free_ports
from tests.support.triggers import refusal
from tests.support.waiting import wait_until

TABLE = {"TableName": "items"}


def key(name="a"):
    return {"pk": {"S": name}}


def put(client, value, name="a", **more):
    client.put_item(**TABLE, Item=key(name) | {"v": {"S": value}, "w": {"S": "other"}}, **more)


def get(client, name="a", **more):
    return client.get_item(**TABLE, Key=key(name), **more).get("Item", {}).get("v", {}).get("S")


def batch(client, names):
    found = client.batch_get_item(RequestItems={"items": {"Keys": list(map(key, names))}})
    return sorted(each["v"]["S"] for each in found["Responses"]["items"])


@pytest.fixture(scope="module")
def server():
    with local(f"--dax-ports={free_ports(1)[0]}", "--dax-memory-mb=1") as database:
        yield database


@pytest.fixture(scope="module")
def control(server):
    with closing(boto3.client("dax", **server.client_options)) as made:
        yield made


@pytest.fixture(scope="module")
def lasting_client(server, control):
    """It outlives resets, with the attribute lists that it remembers."""
    with closing(dax_client(create_cluster(control, "first"))) as made:
        yield made


@pytest.fixture
def table(server, lasting_client):
    server.reset()
    server.create_table(**create_request("items", "S"))
    with closing(server.client()) as made:
        yield made


@pytest.fixture
def dax(table, control, lasting_client):
    create_cluster(control, parameters={"query-ttl-millis": 100_000})
    return lasting_client


def test_writes_that_bypass_dax_are_seen_once_the_cached_entry_expires(server, table, dax):
    def seen():
        return get(dax), get(dax, "b"), batch(dax, "ab"), dax.scan(**TABLE)["Count"]

    put(table, "old")
    assert seen() == ("old", None, ["old"], 1)
    put(table, "new")
    put(table, "added", "b")
    assert (get(dax, ConsistentRead=True), dax.scan(**TABLE, ConsistentRead=True)["Count"]) == (
        "new",
        2,
    )
    assert seen() == ("old", None, ["old"], 1)
    server.clock.advance(seconds=200)
    assert seen() == ("old", None, ["old"], 2)
    server.clock.advance(seconds=101)
    assert seen() == ("new", "added", ["added", "new"], 2)
    server.clock.advance(seconds=60)
    with closing(boto3.client("cloudwatch", **server.client_options)) as watch:
        for name, count in {"ItemCacheHits": 12, "ItemCacheMisses": 4, "ScanCacheHits": 1}.items():
            points = watch.get_metric_statistics(
                Namespace="AWS/DAX",
                MetricName=name,
                Dimensions=[{"Name": "ClusterId", "Value": "cache"}],
                StartTime=server.clock.now() - 3600,
                EndTime=server.clock.now(),
                Period=60,
                Statistics=["Sum"],
            )["Datapoints"]
            assert sum(each["Sum"] for each in points) == count


def test_a_write_updates_the_item_cache_but_not_the_query_cache(table, dax):
    def cached_after(_):
        put(table, "beside")
        return get(dax)

    update = TABLE | {"Key": key(), "UpdateExpression": "SET v = w"}
    assert dax.scan(**TABLE)["Count"] == 0
    assert cached_after(put(dax, "put")) == "put"
    refusal(put, dax, "no", ConditionExpression="attribute_not_exists(v)")
    assert get(dax) == "beside", "a failed condition drops the item"
    assert cached_after(dax.update_item(**update)) == "other"
    assert (
        cached_after(
            dax.batch_write_item(RequestItems={"items": [{"DeleteRequest": {"Key": key()}}]})
        )
        is None
    )
    dax.transact_write_items(TransactItems=[{"Update": update}])
    assert (get(dax), dax.scan(**TABLE)["Count"]) == ("other", 0)


def test_what_failed_or_was_left_unprocessed_is_not_cached(server, table, dax):
    put(dax, "old")
    with server.faults.error(after=True):
        refusal(put, dax, "unsure")
    assert get(dax) == "unsure"
    put(table, "b", "b")
    put(table, "c", "c")
    with server.faults.unprocessed():
        assert len(batch(dax, "bc")) == 1
    assert batch(dax, "bc") == ["b", "c"]
    with server.faults.unprocessed():
        answer = dax.batch_write_item(
            RequestItems={"items": [{"DeleteRequest": {"Key": key(n)}} for n in "bc"]}
        )
    assert len(answer["UnprocessedItems"]["items"]) == len(batch(dax, "bc")) == 1


def test_entries_are_dropped_by_eviction_a_reboot_or_a_recreated_table(server, control, table, dax):
    def fill_memory():
        for name in "bcd":
            put(dax, "x" * 400_000, name)

    def replace_table():
        table.delete_table(**TABLE)
        server.create_table(**create_request("items", "S"))

    for end in (
        fill_memory,
        replace_table,
        lambda: control.reboot_node(ClusterName="cache", NodeId="cache-a"),
    ):
        put(dax, "cached")
        end()
        put(table, "stored")
        assert get(dax) == "stored"


def test_a_table_with_a_disabled_key_is_not_served_from_the_cache(server, table, dax):
    kms = server.kms_client()
    key_id = kms.create_key()["KeyMetadata"]["KeyId"]
    table.update_table(
        **TABLE, SSESpecification={"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key_id}
    )
    put(dax, "secret")
    dax.scan(**TABLE)
    kms.disable_key(KeyId=key_id)
    wait_until(
        lambda: "INACCESSIBLE" in table.describe_table(**TABLE)["Table"]["TableStatus"],
        30,
        "the key",
    )
    assert all(
        "KMS key" in each
        for each in (refusal(get, dax), refusal(batch, dax, "a"), refusal(dax.scan, **TABLE))
    )


def test_a_bad_frame_ends_its_connection_and_no_other(control, dax):
    put(dax, "v")
    port = control.describe_clusters()["Clusters"][0]["ClusterDiscoveryEndpoint"]["Port"]
    greeting = encode(MAGIC, 0, None, {}, 0)
    get_item = greeting + encode(1, 263244906)
    for data in (
        b"GET / HTTP/1.1\r\n\r\n",
        greeting + encode(1, 7),
        get_item + b"\x81" * 200,
        get_item + b"\x5b" + b"\xff" * 8,
    ):
        with (
            socket.create_connection(("127.0.0.1", port), 20) as bad,
            suppress(ConnectionResetError),
        ):
            bad.sendall(data)
            assert bad.recv(1) == b""
        assert get(dax) == "v"


def test_the_control_api_creates_changes_and_deletes_clusters_and_groups(
    table, control, lasting_client
):
    assert OPERATIONS.keys() == set(control.meta.service_model.operation_names)
    assert "aws dax create-cluster" in refusal(get, lasting_client)
    control.create_subnet_group(SubnetGroupName="Nets", SubnetIds=["subnet-1"])
    control.update_subnet_group(SubnetGroupName="nets", Description="mine")
    assert control.describe_subnet_groups()["SubnetGroups"][1]["Description"] == "mine"
    create_cluster(
        control, "Cache", {"record-ttl-millis": 0}, SubnetGroupName="nets", Tags=[{"Key": "a"}]
    )
    control.increase_replication_factor(ClusterName="cache", NewReplicationFactor=4)
    control.decrease_replication_factor(
        ClusterName="cache", NewReplicationFactor=2, NodeIdsToRemove=["cache-a"]
    )
    control.update_cluster(ClusterName="cache", Description="changed")
    (shown,) = control.describe_clusters(ClusterNames=["CACHE"])["Clusters"]
    assert (shown["Description"], [each["NodeId"] for each in shown["Nodes"]]) == (
        "changed",
        ["cache-b", "cache-c"],
    )
    control.tag_resource(ResourceName=shown["ClusterArn"], Tags=[{"Key": "b", "Value": "c"}])
    assert control.untag_resource(ResourceName=shown["ClusterArn"], TagKeys=["a"])["Tags"] == [
        {"Key": "b", "Value": "c"}
    ]
    values = [
        each["ParameterValue"]
        for each in control.describe_parameters(ParameterGroupName="cache")["Parameters"]
    ]
    assert values == ["300000", "0"]
    assert (
        control.describe_events(SourceType="CLUSTER")["Events"][0]["Message"] == "Cluster created"
    )
    assert "ClusterAlreadyExistsFault" in refusal(create_cluster, control)
    assert "--dax-ports" in refusal(create_cluster, control, "second")
    assert "InvalidParameterValue" in refusal(create_cluster, control, "a--b")
    assert "InvalidParameterValue" in refusal(
        create_cluster, control, "third", {"record-ttl-millis": -1}
    )
    assert "SubnetGroupInUseFault" in refusal(control.delete_subnet_group, SubnetGroupName="nets")
    assert "StateFault" in refusal(control.delete_parameter_group, ParameterGroupName="cache")
    put(lasting_client, "v")
    control.delete_cluster(ClusterName="cache")
    control.delete_subnet_group(SubnetGroupName="nets")
    control.delete_parameter_group(ParameterGroupName="cache")
    assert "ClusterNotFoundFault" in refusal(control.describe_clusters, ClusterNames=["cache"])
    assert "--tls" in refusal(create_cluster, control, ClusterEndpointEncryptionType="TLS")


def test_cached_reads_need_tls_signatures_and_permissions_too(tmp_path, monkeypatch):
    certs, trail = tmp_path / "certs", tmp_path / "audit.jsonl"
    assert main(["certs", "create", str(certs)]) == 0
    for name in ("AWS_CA_BUNDLE", "SSL_CERT_FILE"):
        monkeypatch.setenv(name, str(certs / "ca.crt"))
    flags = f"--dax-ports={free_ports(1)[0]}", f"--tls={certs}", f"--audit=file:{trail}"
    with running_with_root_key(*flags) as server, ExitStack() as stack:
        url = create_cluster(server.client("dax"), ClusterEndpointEncryptionType="TLS")
        assert url.startswith("daxs://")

        def connect(credentials):
            return stack.enter_context(closing(dax_client(url, credentials)))

        server.client("dynamodb").create_table(**create_request("items", "S"))
        root = connect(ROOT_KEY)
        put(root, "mine")
        put(root, "theirs", "b")
        root.scan(**TABLE)
        assert "InvalidSignature" in refusal(
            get, connect(Credentials(ROOT_KEY.access_key, "wrong"))
        )
        assert "dax:Define" in refusal(get, connect(server.new_user("direct", allow("dynamodb:*"))))
        reading = allow(["dax:*GetItem", "dax:Scan"], "arn:aws:dax:*:*:cache/cache")
        ann_key = server.new_user(
            "ann", reading, only("LeadingKeys", "a") | {"Action": "dynamodb:*GetItem"}
        )
        ann = connect(ann_key)
        assert get(ann) == "mine"
        assert "dynamodb:GetItem" in refusal(get, ann, "b")
        assert "dynamodb:BatchGetItem" in refusal(batch, ann, "ab")
        assert "dynamodb:Scan" in refusal(ann.scan, **TABLE)
        assert "dax:PutItem" in refusal(put, ann, "v")
        assert "dax:DeleteCluster" in refusal(
            server.client("dax", ann_key).delete_cluster, ClusterName="cache"
        )
        session = server.client("sts", ann_key).get_session_token()["Credentials"]
        assert (
            get(
                connect(
                    Credentials(
                        *map(session.get, ("AccessKeyId", "SecretAccessKey", "SessionToken"))
                    )
                )
            )
            == "mine"
        )
        assert get(ann) == "mine"
        server.client("iam").delete_access_key(UserName="ann", AccessKeyId=ann_key.access_key)
        assert "UnrecognizedClient" in refusal(get, ann)

        bob = connect(
            server.new_user(
                "bob", reading, only("Attributes", "pk", "w") | {"Action": "dynamodb:GetItem"}
            )
        )
        put(server.client("dynamodb"), "uncached", "c")
        assert get(bob, "c", ProjectionExpression="w") is None
        assert get(root, "c") == "uncached"
        assert "dynamodb:GetItem" in refusal(get, bob, "c", ProjectionExpression="v")
    events = [json.loads(line) for line in trail.read_text().splitlines()]
    assert ("dax.amazonaws.com", "PutItem") in {
        (each["eventSource"], each["eventName"]) for each in events
    }
    users = {each.get("errorCode"): each["userIdentity"].get("userName") for each in events}
    assert users["UnrecognizedClientException"] == "ann", "her connection had proven that"
    assert users["InvalidSignatureException"] is None


@pytest.mark.needs("node-with-dax")
def test_the_javascript_client_signs_and_reads_cancellation_reasons():
    with (
        running_with_root_key(f"--dax-ports={free_ports(1)[0]}") as server,
        closing(JavaScriptClient(create_cluster(server.client("dax")))) as client,
    ):
        server.client("dynamodb").create_table(**create_request("items", "S"))
        put(server.client("dynamodb"), "old")
        failing = {"ConditionExpression": "v = w", "ReturnValuesOnConditionCheckFailure": "ALL_OLD"}
        actions = [
            {"Put": TABLE | {"Item": key("b")}},
            {"Delete": TABLE | failing | {"Key": key()}},
        ]
        outcome = client.send("TransactWriteItems", json.dumps({"TransactItems": actions}))
    assert outcome.code == "TransactionCanceledException", outcome
    first, second = outcome.members["CancellationReasons"]
    assert (first["Code"], second["Code"], second["Item"]["v"]) == (
        "None",
        "ConditionalCheckFailed",
        {"S": "old"},
    )
