"""Two regions that are cut apart add indexes that contradict each other. When they meet, both take writes."""

from admin.control.tables.settings_jobs import INTERVAL_S
from catalog.global_tables import shared_settings
from tests.simulation.clusters.copies import call
from tests.simulation.patching import mutated
from tests.simulation.regions.restores import TABLE, play
from tests.unit.catalog.test_conflicts import gsi, ttl

TEXT, NUMBER = {"S": "text"}, {"N": "7"}
REFUSED = "ValidationException"


def item(key, value):
    return {"pk": {"S": key}, "v": {"N": "1"}, "x": value}


def described(cluster):
    """The status of each index, and the type of `x`."""
    table = call(cluster, "DescribeTable", TableName=TABLE)["Table"]
    indexes = table.get("GlobalSecondaryIndexes", ())
    types = {each["AttributeName"]: each["AttributeType"] for each in table["AttributeDefinitions"]}
    return {each["IndexName"]: each["IndexStatus"] for each in indexes}, types.get("x")


def await_indexes(scene, clusters, *names):
    def found():
        return [described(each)[0] for each in clusters]

    expected = [dict.fromkeys(names, "ACTIVE")] * len(clusters)
    scene.until(lambda: found() == expected, "other-indexes", found)


def put(scene, cluster, key, value):
    call(cluster, "PutItem", TableName=TABLE, Item=item(key, value))
    scene.items[key] = 1


def contradict(scene):
    scene.cut("a", "b")
    for cluster, name, value in ((scene.a, "texts", TEXT), (scene.b, "numbers", NUMBER)):
        call(cluster, "UpdateTable", TableName=TABLE, **gsi(name, "x", *value))
        await_indexes(scene, [cluster], name)
        call(cluster, "UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=ttl(name))
        for number in range(2):
            put(scene, cluster, f"{name}-{number}", value)
    scene.mend()


def check_healed(scene):
    both = scene.a, scene.b
    await_indexes(scene, both, "texts")
    scene.agree(among="ab")
    for number, cluster in enumerate(both):
        assert described(cluster)[1] == "S"
        put(scene, cluster, f"after-{number}", TEXT)
        assert (
            scene.error_of(cluster, "PutItem", TableName=TABLE, Item=item("no", NUMBER)) == REFUSED
        )
        index, live = (each for each in scene.command(cluster, "Regions").notes if "overr" in each)
        assert "the index numbers in eu-west-1" in index
        assert "the time to live in us-east-1" in live
        shown = call(cluster, "DescribeTimeToLive", TableName=TABLE)["TimeToLiveDescription"]
        assert shown["AttributeName"] == "numbers"

    # An item with the other type is an index key violation: an update must correct it.
    def update(cluster, key, expression, **members):
        members |= {"Key": {"pk": {"S": key}}, "UpdateExpression": expression}
        return scene.error_of(cluster, "UpdateItem", TableName=TABLE, **members)

    assert update(scene.a, "numbers-0", "SET w = v") == REFUSED
    assert not update(scene.a, "numbers-0", "SET x = :x", ExpressionAttributeValues={":x": TEXT})
    assert not update(scene.b, "numbers-1", "REMOVE x")
    scene.agree(among="ab")

    def indexed():
        pages = (call(each, "Scan", TableName=TABLE, IndexName="texts") for each in both)
        return [{each["pk"]["S"] for each in page["Items"]} for page in pages]

    expected = {"texts-0", "texts-1", "after-0", "after-1", "numbers-0"}
    scene.until(lambda: indexed() == [expected] * 2, "other-entries", indexed)
    scene.await_verdict(scene.a, "ab")


def test_the_older_index_stays_and_no_item_is_lost():
    def script(scene):
        contradict(scene)
        check_healed(scene)

    play(script, 0, letters="ab")


def test_a_table_that_has_both_indexes_heals_without_any_news():
    def script(scene):
        with mutated([(shared_settings, "misfit", lambda *_: "")]):  # as release 1.0.0rc1 merges
            contradict(scene)
            await_indexes(scene, (scene.a, scene.b), "texts", "numbers")
            scene.await_verdict(scene.a, "ab")
            for value in (TEXT, NUMBER):
                refused = item("no", value)
                assert scene.error_of(scene.a, "PutItem", TableName=TABLE, Item=refused) == REFUSED
            scene.wait(5.0)
            assert not any(each.admins[0].product.catalog.view.jobs for each in scene.clusters)
        scene.wait(INTERVAL_S)
        check_healed(scene)

    play(script, 1, letters="ab")
