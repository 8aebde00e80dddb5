"""Follows docs/run/erase-a-customer.md on a cluster with plain disks, and searches its files afterwards."""

import json
import os
import shlex

import boto3

from cli.main import main
from tests.cluster.harness import CREDENTIALS, running_cluster
from tests.conformance.tables import create_request
from tests.docs.examples import ROOT, blocks_of, commands_of
from tests.support.dax import create_cluster, dax_client
from tests.support.ports import free_ports

PAGE = ROOT / "docs/run/erase-a-customer.md"


def files_with(folder, texts):
    contents = {file: file.read_bytes() for file in folder.rglob("*") if file.is_file()}
    return sorted(
        str(file.relative_to(folder))
        for file, data in contents.items()
        if any(text.encode() in data for text in texts)
    )


def test_the_items_leave_the_table_its_index_dax_and_every_file(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    data = tmp_path / ".quorate"
    with running_cluster(data, "--encryption=off", f"--dax-ports={free_ports(1)[0]}") as cluster:
        client, request = cluster.client(), create_request("orders", "SS")
        request["AttributeDefinitions"].append({"AttributeName": "mail", "AttributeType": "S"})
        index = {
            "IndexName": "by-mail",
            "KeySchema": [{"AttributeName": "mail", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
        client.create_table(**request, GlobalSecondaryIndexes=[index])
        client.get_waiter("table_exists").wait(TableName="orders", WaiterConfig={"Delay": 1})
        marks = {"tenant-17#": [], "tenant-170#": []}
        for tenant, texts in marks.items():
            for number in range(20):
                # Random, so that neither compression nor a shared prefix hides one.
                sort_key, mail = os.urandom(12).hex(), os.urandom(12).hex()
                texts += [sort_key[4:], mail]
                item = {"pk": f"{tenant}{number % 4}", "sk": sort_key, "mail": mail}
                client.put_item(TableName="orders", Item={k: {"S": v} for k, v in item.items()})
        assert files_with(data, marks["tenant-17#"])
        control = boto3.client("dax", endpoint_url=cluster.http, **CREDENTIALS)
        dax = dax_client(create_cluster(control))
        assert dax.scan(TableName="orders")["Count"] == 40

        count, erase, report = (shlex.split(each)[1:] for each in commands_of(blocks_of(PAGE)[0]))
        assert main(count) == 3
        assert "20 items with 4 partition keys, 50%" in capsys.readouterr().out
        assert main([*erase, "--timeout=90"]) == 0
        assert "20 deleted, 0 left, 0 written later" in capsys.readouterr().out

        assert files_with(data, [*marks["tenant-17#"], "tenant-17#"]) == []
        assert files_with(data, marks["tenant-170#"])
        for members in ({"ConsistentRead": True}, {"IndexName": "by-mail"}):
            items = client.scan(TableName="orders", **members)["Items"]
            assert [item["pk"]["S"][:11] for item in items] == ["tenant-170#"] * 20
        assert dax.scan(TableName="orders")["Count"] == 20
        dax.close()
        control.close()

        again = {"pk": {"S": "tenant-17#0"}, "sk": {"S": "new"}}
        client.put_item(TableName="orders", Item=again)
        assert main([*report, "--json"]) == 0
        (erasure,) = json.loads(capsys.readouterr().out)["erasures"]
        assert (erasure["left"], erasure["written_later"]) == (0, 1)
        assert client.get_item(TableName="orders", Key=again, ConsistentRead=True)["Item"] == again
