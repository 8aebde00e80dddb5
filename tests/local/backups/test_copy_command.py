"""`quorate copy` between two regions of one `quorate local`, and from incremental exports."""

import base64
import gzip
import hashlib
import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from cli.client import endpoints
from cli.client.writing import Writer
from cli.main import main
from quorate.testing import Database, local

KEYS = [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}]
DEFINITION: dict[str, Any] = {
    "KeySchema": KEYS,
    "AttributeDefinitions": [
        {"AttributeName": name, "AttributeType": kind}
        for name, kind in (("g", "S"), ("l", "B"), ("pk", "S"), ("sk", "N"))
    ],
    "BillingMode": "PAY_PER_REQUEST",
    "GlobalSecondaryIndexes": [
        {
            "IndexName": "byg",
            "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["n"]},
        }
    ],
    "LocalSecondaryIndexes": [
        {
            "IndexName": "byl",
            "KeySchema": [KEYS[0], {"AttributeName": "l", "KeyType": "RANGE"}],
            "Projection": {"ProjectionType": "KEYS_ONLY"},
        }
    ],
}


def item_of(number: int) -> dict[str, Any]:
    return {
        "pk": {"S": f"ü/{number % 40}"},
        "sk": {"N": str(number)},
        "g": {"S": "x" * 7},
        "l": {"B": bytes([number % 256, 0])},
        "n": {"N": "0.12345678901234567890123456789012345678"},
        "m": {"M": {"list": {"L": [{"NULL": True}, {"BOOL": False}, {"SS": ["only"]}]}}},
    }


def fill(client: Any, table: str, count: int) -> None:
    for first in range(0, count, 25):
        puts = [{"PutRequest": {"Item": item_of(n)}} for n in range(first, min(first + 25, count))]
        assert not client.batch_write_item(RequestItems={table: puts})["UnprocessedItems"]


def items(client: Any, table: str) -> list[dict[str, Any]]:
    pages = client.get_paginator("scan").paginate(TableName=table, ConsistentRead=True)
    return sorted(
        (each for page in pages for each in page["Items"]), key=lambda i: int(i["sk"]["N"])
    )


@pytest.fixture(scope="module")
def server() -> Iterator[Database]:
    with local("--regions=us-east-1,eu-west-1") as database:
        yield database


@pytest.fixture(autouse=True)
def own_environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in [name for name in os.environ if name.startswith(("AWS_", "QUORATE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setattr(endpoints, "FIRST_PAUSE_S", 0.001)


@pytest.fixture
def sides(server: Database) -> tuple[Database, Database]:
    server.reset()
    source = server.regions["us-east-1"]
    source.create_table(TableName="orders", **DEFINITION)
    return source, server.regions["eu-west-1"]


def copy(sides: tuple[Database, Database], *words: str) -> int:
    return main(["copy", "--from", sides[0].endpoint, "--to", sides[1].endpoint, *words])


def test_a_table_arrives_whole_through_throttling_and_lost_answers(sides, capsys) -> None:
    source, target = (each.client() for each in sides)
    stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    arn = source.update_table(TableName="orders", StreamSpecification=stream)["TableDescription"][
        "TableArn"
    ]
    source.get_waiter("table_exists").wait(
        TableName="orders", WaiterConfig={"Delay": 0.05, "MaxAttempts": 600}
    )
    source.tag_resource(ResourceArn=arn, Tags=[{"Key": "team", "Value": "shop"}])
    live = {"Enabled": True, "AttributeName": "until"}
    source.update_time_to_live(TableName="orders", TimeToLiveSpecification=live)
    fill(source, "orders", 120)
    for number in range(200, 204):  # several pages in one segment
        large = {"pk": {"S": "large"}, "text": {"S": "x" * 390_000}}
        source.put_item(TableName="orders", Item=item_of(number) | large)
    faults = [
        sides[0].faults.throttle(operation="Scan", times=3),
        sides[1].faults.disconnect(operation="CreateTable", after=True, times=1),
        sides[1].faults.error(operation="BatchWriteItem", after=True, times=2),
        sides[1].faults.unprocessed(3, times=5),
    ]
    assert copy(sides, "orders=moved", "--parallel", "3") == 0
    assert all(fault.hits for fault in faults)
    assert capsys.readouterr().out == "moved: 124 items copied; both tables have the same items\n"
    assert items(target, "moved") == items(source, "orders")
    made = target.describe_table(TableName="moved")["Table"]
    for kind in ("GlobalSecondaryIndexes", "LocalSecondaryIndexes"):
        assert DEFINITION[kind][0].items() <= made[kind][0].items()
    assert made["StreamSpecification"] == stream
    assert target.list_tags_of_resource(ResourceArn=made["TableArn"])["Tags"] == [
        {"Key": "team", "Value": "shop"}
    ]
    assert (
        target.describe_time_to_live(TableName="moved")["TimeToLiveDescription"]["AttributeName"]
        == "until"
    )


def test_refused_items_are_named_and_counted_and_stop_no_other(sides, capsys) -> None:
    source = sides[0].client()
    fill(source, "orders", 30)
    source.put_item(TableName="orders", Item=item_of(7) | {"h": {"N": "1"}})
    stricter = json.loads(json.dumps(DEFINITION).replace('"g"', '"h"').replace("byg", "byh"))
    sides[1].create_table(TableName="orders", **stricter)
    assert copy(sides) == 1
    assert "--into-existing" in capsys.readouterr().err
    assert copy(sides, "--into-existing", "--parallel", "1") == 1
    out, err = capsys.readouterr()
    assert "29 items copied, 1 REFUSED" in out
    assert "DIFFERENT: 30 items compared, 1 missing at the target" in out
    assert "not copied: index byg" in out
    assert '{"pk":{"S":"ü/7"},"sk":{"N":"7"}} is refused' in err


def test_items_that_are_updated_during_the_copy_fail_it(sides, capsys, monkeypatch) -> None:
    source, write = sides[0].client(), Writer.write
    fill(source, "orders", 200)

    def write_and_update(writer: Writer, batch: list[Any]) -> None:
        write(writer, batch)
        items = [json.loads(bytes(each))["PutRequest"]["Item"] for each in batch]
        newer = [item_of(int(each["sk"]["N"])) | {"n": {"N": "2"}} for each in items]
        source.batch_write_item(
            RequestItems={"orders": [{"PutRequest": {"Item": each}} for each in newer]}
        )

    monkeypatch.setattr(Writer, "write", write_and_update)
    assert copy(sides, "--parallel=1") == 1
    assert "DIFFERENT: 200 items compared, 200 with other content" in capsys.readouterr().out


def test_a_table_is_not_copied_over_itself(sides, capsys) -> None:
    assert copy((sides[0], sides[0]), "--into-existing") == 1
    assert "is the source itself" in capsys.readouterr().err


def test_nothing_is_made_unless_all_tables_can_be(sides, capsys) -> None:
    for words, text in (
        (("orders", "typo"), "there is no table typo"),
        (("orders", "orders"), "the same name"),
        (("--from-profile", "none"), "credentials"),
        (("--from", "aws"), "--from-region"),
        (("--from", "aws", "--from-region", "eu-west-1"), "no key for AWS"),
        (("--from", "http://user:secret@host"), "an endpoint is"),
    ):
        assert copy(sides, *words) == 1
        assert text in capsys.readouterr().err
    assert sides[1].client().list_tables()["TableNames"] == []


def test_each_side_has_its_own_key(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys) -> None:
    def user(name: str, *actions: str) -> Any:
        allowed = {"Effect": "Allow", "Action": [f"dynamodb:{each}" for each in actions]}
        statement = allowed | {"Resource": f"arn:aws:dynamodb:*:*:table/{name}"}
        return root.create_user(
            name, {"Version": "2012-10-17", "Statement": [statement]}
        ).credentials

    with local("--auth=enforce") as root:
        root.create_table(TableName="old", **DEFINITION)
        fill(root.client(), "old", 3)
        reader, writer = user("old", "Describe*", "Scan"), user("new", "*")
        monkeypatch.setenv("QUORATE_FROM_ACCESS_KEY_ID", reader.access_key)
        monkeypatch.setenv("QUORATE_FROM_SECRET_ACCESS_KEY", reader.secret_key)
        assert copy((root, root), "old=new") == 1
        assert "UnrecognizedClientException" in capsys.readouterr().err
        (tmp_path / ".aws").mkdir()
        (tmp_path / ".aws/credentials").write_text(
            f"[w]\naws_access_key_id={writer.access_key}\naws_secret_access_key={writer.secret_key}\n"
        )
        unread = "--leave-out=tags", "--leave-out=policies"
        assert copy((root, root), "old=new", "--to-profile", "w", *unread) == 0
        assert "3 items copied" in capsys.readouterr().out


# --- incremental exports, in the shape of AWS's


def md5(data: bytes) -> str:
    return base64.b64encode(hashlib.md5(data).digest()).decode()


def write_export(
    folder: Path, hours: tuple[int, ...], lines: list[str], kind: str = "DYNAMODB_JSON"
) -> Path:
    """With two hours an incremental export, with one a full one."""
    name = f"0176838{99 - hours[-1]}00000-0badcafe"
    root = folder / "AWSDynamoDB"
    (root / name).mkdir(parents=True)
    (root / "data").mkdir(exist_ok=True)
    files = ""
    for part, some in (("empty", []), (name, lines)):
        data = gzip.compress("".join(f"{line}\n" for line in some).encode(), mtime=0)
        (root / f"data/{part}.gz").write_bytes(data)
        key = f"elsewhere/AWSDynamoDB/data/{part}.gz"
        files += (
            json.dumps({"itemCount": len(some), "md5Checksum": md5(data), "dataFileS3Key": key})
            + "\n"
        )
    names = ("exportFromTime", "exportToTime") if len(hours) == 2 else ("exportTime",)
    summary = {
        "tableArn": "arn:aws:dynamodb:us-east-1:123456789012:table/orders",
        "s3Prefix": None,
        "itemCount": len(lines),
        "outputFormat": kind,
        **{
            member: f"2026-01-14T{hour:02}:00:00.000Z"
            for member, hour in zip(names, hours, strict=True)
        },
    }
    for stem, text in (("manifest-files", files), ("manifest-summary", json.dumps(summary))):
        (root / name / f"{stem}.json").write_text(text)
        (root / name / f"{stem}.md5").write_text(md5(text.encode()))
    return root / name


def change(number: int, value: str | None) -> str:
    keys = {"pk": {"S": "a"}, "sk": {"N": str(number)}}
    image = {"OldImage": keys} if value is None else {"NewImage": keys | {"v": {"S": value}}}
    return json.dumps({"Metadata": {"WriteTimestampMicros": {"N": "1"}}, "Keys": keys, **image})


def apply(database: Database, place: Path, *words: str) -> int:
    return main(["copy", "--from-export", str(place), "--to", database.endpoint, *words])


def test_exports_are_applied_in_the_order_of_their_periods(sides, tmp_path: Path, capsys) -> None:
    def values() -> dict[str, str]:
        return {each["sk"]["N"]: each["v"]["S"] for each in items(sides[0].client(), "orders")}

    write_export(tmp_path, (1,), [])
    first = write_export(tmp_path, (1, 2), [change(number, "first") for number in range(1, 60)])
    write_export(tmp_path, (2, 3), [change(1, "second"), *(change(n, None) for n in range(4, 60))])
    ion = [
        '$ion_1_0 {Record:{Keys:{pk:"a",sk:2.},Metadata:{WriteTimestampMicros:1.}}}',
        '$ion_1_0 {Keys:{pk:"a",sk:2d3},NewImage:{pk:"a",sk:2d3,v:"ion"}}',
    ]
    write_export(tmp_path, (3, 4), ion, "ION")
    assert apply(sides[0], first, "--unfiltered") == 0
    assert len(values()) == 59
    assert apply(sides[0], tmp_path, "--unfiltered") == 0
    assert values() == {"1": "second", "3": "first", "2000": "ion"}
    assert "59 changes applied; it is as of 2026-01-14 04:00:00" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("periods", "line", "text"),
    [
        ([(1, 2), (3, 4)], change(1, "v"), "no export has the changes from 2026-01-14 02:00"),
        ([(1,), (2, 3)], change(1, "v"), "do not follow on the full export"),
        ([(1,)], change(1, "v"), "no finished incremental export"),
        ([(1, 2)], '{"Item": {}}', "line 1, is no change"),
        ([(1, 2)], '{"Keys": {"id": {"S": "a"}}}', "the export has the keys"),
        ([(1, 2)], "", "is damaged"),
    ],
)
def test_exports_that_cannot_be_right_change_nothing(
    sides, tmp_path, capsys, periods, line, text
) -> None:
    for hours in periods:
        folder = write_export(tmp_path, hours, [line or change(1, "v")])
    if not line:
        (folder.parent / f"data/{folder.name}.gz").write_bytes(
            gzip.compress(change(2, "v").encode())
        )
    assert apply(sides[0], tmp_path) == 1
    assert text in capsys.readouterr().err
    assert not items(sides[0].client(), "orders")
