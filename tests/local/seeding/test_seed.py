"""`--seed`: that what it reads arrives, and what a reset or a restart does."""

import gzip
import json
from contextlib import closing

import boto3
import pytest

from cli.templates.errors import SeedError
from tests.conformance.tables import create_request
from tests.local.database import INDEX, STREAM, Refused, on_loop, started
from tests.local.process import running_local
from tests.unit.cli.seeding.seeds import SAMPLES, with_keys, write_export

TABLE = create_request("items", "S", **INDEX, **STREAM)
SLOW_TABLE = create_request("items", "S") | {
    "BillingMode": "PROVISIONED",
    "ProvisionedThroughput": {"ReadCapacityUnits": 1000, "WriteCapacityUnits": 1},
}


def item(key, **more):
    return {"pk": {"S": key}, "g": {"S": "g"}, **more}


def puts(*keys):
    return [{"PutRequest": {"Item": item(key)}} for key in keys]


def write(file, *documents):
    file.parent.mkdir(exist_ok=True)
    file.write_text("\n".join(map(json.dumps, documents)))
    return f"--seed={file}"


@on_loop
async def test_every_shape_is_loaded_and_comes_back_after_a_reset(tmp_path):
    many = [f"m{number:02}" for number in range(60)]
    expiry = {"Enabled": True, "AttributeName": "ttl"}
    write(tmp_path / "a.json", {"items": puts("a", "a")}, {"RequestItems": {"items": puts(*many)}})
    write(tmp_path / "b.JSON", [{"TableName": "items", "TimeToLiveSpecification": expiry}])
    write(tmp_path / "items.jsonl", {"Items": [item("b")], "Count": 1}, {"Item": item("c")})
    (tmp_path / "items.json.gz").write_bytes(
        gzip.compress(json.dumps({"Item": item("d")}).encode())
    )
    write(tmp_path / "z" / "z.json", {"TableName": "items", "Item": item("a", n={"N": "2"})}, TABLE)
    write(tmp_path / ".hidden.json", "ignored")
    async with started(f"--seed={tmp_path}") as db:
        for _ in range(3):
            assert await db.keys() == await db.keys(IndexName="byg") == [*"abcd", *many]
            assert (await db.on_table("GetItem", Key={"pk": {"S": "a"}}))["Item"]["n"] == {"N": "2"}
            assert "ENABLED" in str(await db.on_table("DescribeTimeToLive"))
            await db.put("later")
            await db.reset()


@pytest.mark.parametrize("table", [TABLE, SLOW_TABLE])
@on_loop
async def test_a_description_creates_the_same_table(tmp_path, table):
    async with started(write(tmp_path / "a.json", table)) as db:
        first = await db.on_table("DescribeTable")
    async with started(write(tmp_path / "a.json", first)) as db:
        second = await db.on_table("DescribeTable")
    for name in {*table, "ProvisionedThroughput"} - {"BillingMode"}:
        assert first["Table"][name] == second["Table"][name]


@on_loop
async def test_throughput_limits_clients_but_not_the_seed(tmp_path):
    large = {"S": "x" * 390_000}
    items = [item(f"{number}") for number in range(700)] + [item("z", text=large)]
    flag = write(tmp_path / "items.json", SLOW_TABLE, {"Items": items})
    async with started(flag, "--throughput=enforce") as db:
        assert len(await db.keys()) == 701
        await db.put("a", text=large)
        with pytest.raises(Refused, match="ProvisionedThroughputExceeded"):
            await db.put("b")


@on_loop
async def test_a_data_directory_is_seeded_whole_and_once(tmp_path):
    file, data = tmp_path / "items.json", f"--data-dir={tmp_path / 'data'}"
    flag = write(file, TABLE, {"Items": [item("half"), {"id": {"S": "x"}}]})
    with pytest.raises(SeedError, match=r"items.json:2 Items\[1\]: PutItem: .*Missing the key pk"):
        async with started(flag, data):
            pass
    write(file, TABLE, {"Item": item("a")})
    async with started(flag, data) as db:
        await db.put("b")
    async with started(flag, data) as db:
        assert await db.keys() == ["a", "b"]
        await db.reset()
        assert await db.keys() == ["a"]


def test_seed_and_lenient_work_when_signatures_are_enforced(tmp_path):
    loose = create_request("items", "S", AttributeDefinitions=INDEX["AttributeDefinitions"])
    seed = write(tmp_path / "items.json", loose, {"Item": item("a")})
    key_id, secret = "A" * 20, "s" * 40
    root = (f"--root-access-key-id={key_id}", f"--root-secret-access-key={secret}")
    session = boto3.Session(key_id, secret, region_name="us-east-1")
    with (
        running_local(seed, "--lenient", "--auth=enforce", *root) as local,
        closing(session.client("dynamodb", endpoint_url=local.http)) as client,
    ):
        assert client.scan(TableName="items")["Items"] == [item("a")]
        client.create_table(**loose | {"TableName": "other"})
        assert client.list_tables()["TableNames"] == ["items", "other"]


@on_loop
async def test_the_router_takes_every_sample():
    async with started("--seed", str(SAMPLES), "--seed-parameter=stage=test") as db:
        assert (await db.call("ListTables"))["TableNames"] == [
            *("Carts", "OrdersA9B65338", "Sessions", "carts-copy", "logs-dev", "music"),
            *("shoes", "shop-test-users", "store-dev-orders"),
        ]
        orders = {"TableName": "store-dev-orders"}
        table = (await db.call("DescribeTable", **orders))["Table"]
        assert table["StreamSpecification"]["StreamViewType"] == "NEW_IMAGE"
        assert [each["IndexName"] for each in table["GlobalSecondaryIndexes"]] == ["by-country"]
        assert "ENABLED" in str(await db.call("DescribeTimeToLive", **orders))
        assert (await db.call("Scan", TableName="music", IndexName="by-year"))["Count"] == 2
        assert (await db.call("Scan", TableName="shoes"))["Count"] == 2


@on_loop
async def test_an_incremental_export_deletes(tmp_path, monkeypatch):
    write(tmp_path / "table.json", TABLE)
    write_export(tmp_path / "1", [{"Item": item(key)} for key in "abc"], at=1)
    gone = [{"Keys": {"pk": {"S": "b"}}}]
    write_export(tmp_path / "2", gone, since=1, at=2)
    monkeypatch.setenv("QUORATE_SEED", str(tmp_path))
    async with started() as db:
        assert await db.keys() == ["a", "c"]


@on_loop
async def test_a_batch_deletes(tmp_path):
    writes = [{"PutRequest": {"Item": item(key)}} for key in "ab"]
    batch = {"items": [*writes, {"DeleteRequest": {"Key": {"pk": {"S": "a"}}}}]}
    async with started(write(tmp_path / "batch.json", TABLE, batch)) as db:
        assert await db.keys() == ["b"]


@on_loop
async def test_a_key_at_aws_becomes_the_managed_key_also_after_a_reset(tmp_path):
    key = "arn:aws:kms:eu-west-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab"
    async with started(write(tmp_path / "t.json", with_keys(items=key))) as db:
        for _ in range(2):
            assert (await db.on_table("DescribeTable"))["Table"]["SSEDescription"][
                "SSEType"
            ] == "KMS"
            await db.reset()
