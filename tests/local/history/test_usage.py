"""`quorate usage`, from requests to its output. `tests/unit/admin/test_usage.py` has the model."""

import asyncio
import io
import json
from contextlib import asynccontextmanager, redirect_stderr, redirect_stdout

import grpc
import pytest

from admin.admin_api import AdminServer
from cli.main import main
from runtime.history.table import Record
from services.usage.months import month_of
from tests.local.advice.past import running_past
from tests.local.database import HERE, INDEX, THERE, Refused, on_loop, started
from tests.support.plain_keys import convert_keys, plain_keys

ARN = f"arn:aws:dynamodb:{HERE}:000000000000:table/items"
PROVISIONED = {
    "BillingMode": "PROVISIONED",
    "ProvisionedThroughput": {"ReadCapacityUnits": 600, "WriteCapacityUnits": 1200},
}


def run(*arguments):
    with redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as err:
        code = main(["usage", *arguments])
    return code, out.getvalue(), err.getvalue()


@asynccontextmanager
async def served(admin):
    server = AdminServer(admin.api, grpc.aio.server())
    try:
        yield f"127.0.0.1:{await server.start('127.0.0.1:0')}"
    finally:
        await server.stop(0)


async def usage(db, *arguments, region=HERE):
    await db.router(region).write_history()
    async with served(db._instance.regions[region].admin) as address:
        return await asyncio.to_thread(run, "--admin", address, *arguments)


async def rows(db, *arguments, region=HERE):
    return json.loads((await usage(db, "--json", *arguments, region=region))[1])["rows"]


def team(name):
    return [{"Key": "team", "Value": name}]


@on_loop
async def test_two_months_of_a_table_that_changes_its_team_and_is_made_again():
    async with started("--history-days", "1", "--history-bytes", "100000") as db:
        month = month_of(db.now()).later(1)
        await db.advance(month.end_s - 1770 - db.now())
        await db.create(Tags=team("red"), **PROVISIONED)
        await db.put("a", v={"S": "x" * 4000})
        key = {"pk": {"S": "b"}}
        with pytest.raises(Refused, match="ConditionalCheckFailed"):
            await db.on_table("DeleteItem", Key=key, ConditionExpression="attribute_exists(pk)")
        await db.advance(0)
        await db.advance(600)
        await db.put("a", v={"S": "y" * 4000})
        await db.call("TagResource", ResourceArn=ARN, Tags=team("blue"))
        await db.on_table("GetItem", Key={"pk": {"S": "a"}})
        for seconds in (0, 600, 600):
            await db.advance(seconds)
        await db.put("c")
        await db.on_table("DeleteTable")
        assert await db.router(HERE).catalog.wait_for(lambda view: "items" not in view.tables, 60)
        await db.create(**INDEX)
        await db.put("a", g={"S": "x"})
        await db.advance(0)
        await db.advance(300)

        code, out, _ = await usage(db, "--month", str(month), "--by-tag", "team", "--json")
        answer = json.loads(out)
        blue, red = answer["rows"]
        assert (code, answer["gaps"], blue["tag_value"], red["tag_value"]) == (0, [], "blue", "red")
        assert (red["consumed_read_units"], red["consumed_write_units"]) == (0, 9)
        assert (blue["consumed_read_units"], blue["consumed_write_units"]) == (0.5, 0)
        # The clock runs on between its moves.
        assert red["provisioned_read_unit_hours"] == pytest.approx(100, abs=5)
        assert blue["provisioned_write_unit_hours"] == pytest.approx(390, abs=10)
        assert blue["byte_hours"] == pytest.approx(4004 * 1170 / 3600, rel=0.03)
        assert blue["mean_bytes"] + red["mean_bytes"] == pytest.approx(4004, abs=1)
        old, new = await rows(db, "--month")
        assert [old["deleted_tables"], old["consumed_write_units"]] == [1, 1]
        assert [new["deleted_tables"], new["consumed_write_units"]] == [0, 2]
        assert [each["tag_value"] for each in await rows(db, "--by-tag", "team")] == ["blue", None]
        assert "items (deleted)" in (await usage(db))[1]

        # A cut of the history takes even what would outlive the sums.
        table = db.router(HERE).services.history.table
        late_s = month.expires_s + 10**8
        await table.write([Record("t", f"{n:02}", bytes(10_000), late_s + n) for n in range(30)])
        await db.advance(3 * 86_400)
        assert len(await table.read("t")) < 10
        code, out, _ = await usage(db, "--by-tag", "team")
        following = month.later(1)
        assert code == 4
        assert f"No data from {following}-02 to {following}-04." in out
        assert f"No data for 23 hours of {following}-01." in out
        assert "(no tag)" in out

        await db.advance(month.expires_s - 60 - db.now())
        assert await rows(db, "--month", str(month), "--by-tag", "team") == [blue, red]
        await db.advance(120)
        code, out, err = await usage(db, "--month", str(month))
        assert (code, out) == (1, "")
        assert f"the oldest month is {following}" in err
        topics = {record.topic async for page in table.walk() for record in page}
        assert f"usage 1 {month} consumed" not in topics
        assert f"usage 1 {following} consumed" in topics


@on_loop
async def test_a_table_stays_one_row_through_a_key_conversion():
    async with started() as db:
        await db.advance(month_of(db.now()).end_s + 60 - db.now())
        with plain_keys():
            await db.create(**PROVISIONED)
        await db.put("a")
        await db.advance(0)
        await convert_keys(db.router(HERE).catalog, "items", db.now())
        await db.put("b")
        await db.advance(600)
        answer = json.loads((await usage(db, "--json"))[1])
        (row,) = answer["rows"]
        assert (row["consumed_write_units"], row["deleted_tables"]) == (2, 0)
        assert row["provisioned_read_unit_hours"] == pytest.approx(answer["counted_seconds"] / 6)


@pytest.mark.parametrize("consistency", ["EVENTUAL", "STRONG"])
@on_loop
async def test_each_region_counts_the_requests_that_it_has_served(consistency):
    others = [THERE, "ap-south-1"]
    async with started("--regions", ",".join([HERE, *others])) as db:
        await db.advance(month_of(db.now()).end_s + 60 - db.now())
        await db.create()
        creations = [{"Create": {"RegionName": each}} for each in others]
        for some in [creations] if consistency == "STRONG" else [creations[:1]]:
            await db.on_table(
                "UpdateTable", ReplicaUpdates=some, MultiRegionConsistency=consistency
            )
        for region in (HERE, THERE):
            assert await db.router(region).catalog.wait_for(
                lambda view: "items" in view.tables and not view.jobs, 60
            )
        for key, region in zip("abc", (HERE, THERE, THERE), strict=True):
            await db.put(key, region)
        for _ in range(3):
            await db.advance(300)
        for region, writes in ((HERE, 1), (THERE, 2)):
            (row,) = await rows(db, region=region)
            assert row["consumed_write_units"] == writes
            assert 0 < row["mean_bytes"] <= 9
        if consistency == "STRONG":
            async with served(db._instance.stretch.admin) as address:
                code, _, err = await asyncio.to_thread(run, "--admin", address)
            assert code == 1
            assert "each region counts its own use of strong tables" in err


@on_loop
async def test_it_is_refused_without_history():
    async with started("--history-days", "0") as db:
        code, out, _ = await usage(db, "--json")
        assert code == 1
        assert "--history-days 0" in json.loads(out)["failure"]


def test_it_needs_its_permission(tmp_path, monkeypatch):
    with running_past(tmp_path, days=0) as past:
        past.reach_the_present()
        for action, expected in (("Advise", 1), ("Usage", 0)):
            allowed = {"Effect": "Allow", "Action": f"quorate:{action}", "Resource": "*"}
            key = past.new_user(action, allowed)
            monkeypatch.setenv("AWS_ACCESS_KEY_ID", key.access_key)
            monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", key.secret_key)
            code, _, err = run("--admin", past.admin_address)
            assert code == expected
            assert ("not authorized to perform: quorate:Usage" in err) == bool(expected)


@pytest.mark.parametrize(
    "flag", ["--month=2026-13", "--month=2026-1", "--by-tag=", "--by-tag=\udcff"]
)
def test_a_bad_month_or_key_is_wrong_usage(flag):
    with pytest.raises(SystemExit, match="2"):
        run(flag)
