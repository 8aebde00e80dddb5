"""A rolling restart of the storage nodes under vector searches."""

from tests.cluster.harness import running_cluster
from tests.support.searching_cluster import node_metrics, restart_in_turn, searching
from tests.support.vectors import index, item, keys, search, table
from tests.support.waiting import wait_until

NAMES = [f"{number:02}" for number in range(25)]


def test_no_search_fails_and_each_node_gets_the_vectors_again(tmp_path):
    with running_cluster(tmp_path / "data", "--no-restart") as cluster:
        client = cluster.client()
        client.create_table(**table(index(dimensions=64)))
        client.get_waiter("table_exists").wait(TableName="items", WaiterConfig={"Delay": 1})
        puts = [{"PutRequest": {"Item": item(name, [int(name)] * 64)}} for name in NAMES]
        assert not client.batch_write_item(RequestItems={"items": puts})["UnprocessedItems"]
        request = search([0] * 64)

        def all_have_vectors():
            return min(node_metrics(cluster, "vector_memory_bytes")) > 0

        wait_until(lambda: keys(client.search_vectors(**request)) == NAMES, 60, "all entries")
        wait_until(all_have_vectors, 60, "standby copies")
        with searching(cluster, [request], 0.02) as searched:
            for _ in restart_in_turn(cluster, 60):
                wait_until(all_have_vectors, 60, "a standby copy on the restarted node")
        assert not searched.failures
        assert {tuple(keys(each)) for each in searched.answers} == {tuple(NAMES)}
