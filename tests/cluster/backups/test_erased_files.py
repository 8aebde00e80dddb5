"""Erased items stay in a node's files until the rewrite, which takes those of all erasures of the table."""

import os

import pytest

from tests.cluster.harness import running_cluster
from tests.cluster.operators import quorate
from tests.conformance.tables import create_request
from tests.support.erasing import erase_arguments
from tests.support.keyed_tables import settled
from tests.support.stored_bytes import found, found_with_key


@pytest.mark.parametrize(("encryption", "search"), [("off", found), ("on", found_with_key)])
def test_one_rewrite_takes_the_items_and_former_index_entries_of_earlier_erasures(
    tmp_path, encryption, search
):
    with running_cluster(tmp_path, f"--encryption={encryption}", "--storage-nodes=1") as cluster:
        client, request = cluster.client(), create_request("orders", "SS")
        request["AttributeDefinitions"].append({"AttributeName": "mail", "AttributeType": "S"})
        index = {
            "IndexName": "by-mail",
            "KeySchema": [{"AttributeName": "mail", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
        client.create_table(**request, GlobalSecondaryIndexes=[index])
        settled(client, "orders")
        marks = {"ada": [], "bob": [], "kept": []}
        for key, texts in marks.items():
            for _ in range(20):
                sort_key, former, mail = (os.urandom(12).hex() for _ in range(3))
                texts += [each.encode() for each in (sort_key, former, mail)]
                for each in (former, mail):
                    item = {"pk": {"S": key}, "sk": {"S": sort_key}, "mail": {"S": each}}
                    client.put_item(TableName="orders", Item=item)

        def erase(key, *flags):
            code, text = quorate(cluster, *erase_arguments("orders", keys=[key]), *flags)
            assert code == 0, text
            return text

        assert "old files of storage nodes" in erase("ada")
        assert search(tmp_path, marks["ada"])
        assert "old files of storage nodes" not in erase("bob", "--rewrite-now")
        assert search(tmp_path, marks["ada"] + marks["bob"]) == {}
        assert search(tmp_path, marks["kept"])
        for members in ({"ConsistentRead": True}, {"IndexName": "by-mail"}):
            items = client.scan(TableName="orders", **members)["Items"]
            assert [item["pk"]["S"] for item in items] == ["kept"] * 20
