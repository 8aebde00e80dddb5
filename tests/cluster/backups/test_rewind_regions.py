"""A global table is rewound in a region that was away at the time, on real processes."""

import json

from tests.cluster.backups.mistakes import TIMEOUT_S, now
from tests.cluster.regions import ONE_NODE, THERE, running_regions
from tests.support.keyed_tables import definition, keep_history, settled
from tests.support.waiting import wait_until

TABLE = "orders"
GOOD = {f"good-{number}": "good" for number in range(50)}
OLD = {f"old-{number}": "old" for number in range(5)}


def write(client, texts):
    for key, text in texts.items():
        client.put_item(TableName=TABLE, Item={"pk": {"S": key}, "v": {"S": text}})


def agree(regions, expected):
    def texts(region):
        items = region.region_client().scan(TableName=TABLE, ConsistentRead=True)["Items"]
        return {item["pk"]["S"]: item["v"]["S"] for item in items}

    wait_until(lambda: all(texts(each) == expected for each in regions), 60, "the items", 0.3)


def rewind(region, *flags):
    ran = region.run("rewind", TABLE, "--json", *flags, timeout_s=TIMEOUT_S)
    shown = json.loads(ran.stdout)
    return ran.returncode, {name: count for name, count in shown["counts"].items() if count}, shown


def test_the_writes_that_a_region_got_late_stay_in_all_regions(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    store = "--backup-store", str(tmp_path / "backups")
    (tmp_path / "backups").mkdir()
    with running_regions(tmp_path, flags=(*ONE_NODE, *store)) as regions:
        away, other = regions
        client = away.region_client()
        client.create_table(**definition(TABLE))
        settled(client, TABLE)
        write(client, OLD)
        client.update_table(TableName=TABLE, ReplicaUpdates=[{"Create": {"RegionName": THERE}}])

        def is_proven():
            return away.run("regions").stdout.count("up to date") == 2

        wait_until(is_proven, TIMEOUT_S, "a replica", 1.0)
        for region in regions:
            keep_history(region.region_client(), TABLE)
        for region in regions:
            wait_until(
                lambda r=region: rewind(r, "--to", "2s ago")[0] == 0, TIMEOUT_S, "a past", 1.0
            )

        away.lose()
        write(other.region_client(), GOOD)
        before = now()
        write(other.region_client(), dict.fromkeys(OLD, "bad"))
        away.start()
        wait_until(is_proven, TIMEOUT_S, "up to date", 1.0)

        code, counts, shown = rewind(away, "--to", before, "--yes")
        assert (code, counts) == (3, {"unproven": 5}), shown["failure"]
        named = {each["key"]["pk"]["S"]: each["reason"] for each in shown["unproven"]}
        assert named == dict.fromkeys(OLD, f"written in {THERE}")
        # Nor is one item deleted because it had not come here yet.
        put_back = away.run("history", TABLE, '{"pk": "good-0"}', "--put-back", before)
        assert put_back.returncode == 1
        assert "does not prove what the item was" in put_back.stderr
        agree(regions, GOOD | dict.fromkeys(OLD, "bad"))

        assert rewind(other, "--to", before, "--yes")[:2] == (0, {"changed": 5})
        agree(regions, GOOD | OLD)

        # A listed version can be put back, and the time that this names undoes it.
        history = "history", TABLE, '{"pk": "old-0"}', "--json"
        bad = json.loads(away.run(*history).stdout)["versions"][1]
        done = json.loads(away.run(*history, "--put-back", bad["time"]).stdout)
        agree(regions, GOOD | OLD | {"old-0": "bad"})
        assert away.run(*history, "--put-back", done["undo_time"]).returncode == 0
        agree(regions, GOOD | OLD)
