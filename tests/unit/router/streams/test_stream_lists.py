"""In which order streams are listed, and in which pages."""

from catalog.rows import StreamRow
from datamodel.items.key_encoding import KeySchema
from tests.unit.router.table_operations_harness import Router, run


def stream(table_id, table_name, label):
    return StreamRow(table_id, label, table_name, "NEW_IMAGE", KeySchema("pk", "S"), "ENABLED", 5)


def label(day):
    return f"2026-01-{day:02}T00:00:00.000"


def place(stream):
    _, _, rest = stream["StreamArn"].partition(":table/")
    return rest.replace("/stream/2026-01-", " ")[:-13]


def test_streams_are_listed_table_by_table_and_the_newest_first():
    async def scenario(router):
        for number, (name, day) in enumerate([("ab-", 1), ("ab-", 3), ("ab", 2), ("abc", 4)]):
            router.cluster.put(stream(256 + number, name, label(day)))
        new = Router(router.cluster)
        listed = (await new.ok("ListStreams"))["Streams"]
        assert [place(each) for each in listed] == ["ab 02", "ab- 03", "ab- 01", "abc 04"]
        await new.catalog.stop()

    run(scenario)


def test_pages_skip_and_repeat_nothing_while_streams_come_and_go():
    async def scenario(router):
        rows = [stream(256, "one", label(day)) for day in (2, 4, 6)] + [
            stream(257, "two", label(5))
        ]
        for row in rows:
            router.cluster.put(row)
        await router.catalog.wait_for(lambda view: len(view.streams) == 4, 5)
        page = await router.ok("ListStreams", Limit=2)
        assert [place(each) for each in page["Streams"]] == ["one 06", "one 04"]
        router.cluster.remove(rows[1])  # where the next page begins
        router.cluster.put(stream(256, "one", label(7)))  # before that
        router.cluster.put(stream(258, "three", label(1)))  # behind it
        await router.catalog.wait_for(lambda view: (258, label(1)) in view.streams, 5)
        start = page["LastEvaluatedStreamArn"]
        page = await router.ok("ListStreams", Limit=3, ExclusiveStartStreamArn=start)
        assert [place(each) for each in page["Streams"]] == ["one 02", "three 01", "two 05"]
        start = page["LastEvaluatedStreamArn"]  # a full page has one, though it is the last
        assert await router.ok("ListStreams", ExclusiveStartStreamArn=start) == {"Streams": []}

    run(scenario)
