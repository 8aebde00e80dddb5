"""What release 0.8.0 stored for vector indexes and DAX keeps its meaning. The JSON file never changes."""

import json
from pathlib import Path

from catalog.stored_rows import parse_row
from datamodel.items.items import encode_item
from datamodel.items.key_encoding import encode_key
from router.transports.dax.attribute_lists import AttributeLists
from runtime.cluster.catalog import insert
from runtime.cluster.table_rules import decode_rules, table_rules
from storagenode.workers.global_indexes.index_batches import IndexBatch
from tests.local.database import HERE, on_loop, started
from tests.support.vectors import item

STORED = json.loads(
    (Path(__file__).parent / "rows" / "first_vectors_and_dax.json").read_text("utf-8")
)


def test_a_vector_index_makes_the_entries_that_are_stored():
    table, one = parse_row(STORED["table"]), item("a", [1, -0.5], shop="s")
    rules = decode_rules(bytes.fromhex(STORED["rules"]))
    assert rules == table_rules(table)
    for rule, entry in zip(rules.global_indexes, STORED["entries"], strict=True):
        batch = IndexBatch(rule, b"", b"\xff")
        batch.take_item(encode_key(table.table_id, table.key_schema, one), encode_item(one))
        assert [[each.key.hex(), each.body.decode()] for each in batch.actions()] == [entry]


@on_loop
async def test_a_dax_cluster_is_described_and_its_attribute_list_keeps_its_number():
    _, names, node = rows = list(map(parse_row, STORED["dax"]))
    assert node.written == (b"k",)
    assert (node.in_doubt, node.doubts_all, node.has_stopped) == ((), False, False)
    async with started("--dax-ports=8111") as db:  # it opens no port
        await db.router(HERE).catalog.write(list(map(insert, rows)))
        (cluster,) = (await db.call("DAX.DescribeClusters"))["Clusters"]
        assert cluster["ClusterDiscoveryEndpoint"]["URL"] == "dax://127.0.0.1:8111"
        assert await AttributeLists(db.router(HERE).catalog).id_of(("a", "b")) == names.id
