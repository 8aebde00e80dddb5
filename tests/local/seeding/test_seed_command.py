"""`quorate seed` against a running server."""

import json
import os

import pytest

from cli.client import choosing, endpoints
from cli.local.cluster_file import ClusterFile, ProcessEntry
from cli.main import main
from quorate.testing import local
from tests.local.applying.templates import vector_index
from tests.local.process import running_local
from tests.unit.cli.seeding.seeds import SAMPLES, table, with_keys, write, write_export


@pytest.fixture(scope="module")
def server():
    with local() as database:
        yield database


@pytest.fixture
def client(server):
    server.reset()
    yield server.client()
    server.close()


@pytest.fixture
def seed(server, client, monkeypatch, tmp_path, capsys):
    """Runs the command; returns its exit code and all that it printed."""
    for name in [name for name in os.environ if name.startswith(("AWS_", "QUORATE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(endpoints, "FIRST_PAUSE_S", 0.001)

    def run(*arguments):
        code = main(["seed", *map(str, arguments), "--to", server.endpoint])
        return code, "".join(capsys.readouterr())

    return run


def scan(client, name):
    found = client.scan(TableName=name, ConsistentRead=True)["Items"]
    return sorted(found, key=lambda item: item["pk"]["S"])


def test_every_sample_arrives(seed, client):
    code, printed = seed(SAMPLES, "--parameter", "Env=prod")
    assert code == 0, printed
    assert "music: created\n" in printed
    assert "music: 2 items written\n" in printed
    assert len(client.list_tables()["TableNames"]) == 10
    live = client.describe_time_to_live(TableName="store-prod-orders")["TimeToLiveDescription"]
    assert live == {"TimeToLiveStatus": "ENABLED", "AttributeName": "expires"}
    assert [item["pk"]["S"] for item in scan(client, "shoes")] == ["a", "b"]
    assert seed(SAMPLES, "--parameter", "Env=prod", "--if-exists=write")[0] == 0


def test_tables_that_exist(seed, client, tmp_path):
    client.create_table(**table("old"))
    stream = {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}}
    write(tmp_path / "tables.json", [table("new"), table("old") | stream])
    write(tmp_path / "items.json", {"old": [{"pk": "a"}], "new": [{"pk": "b"}]})
    code, printed = seed(tmp_path)
    assert (code, client.list_tables()["TableNames"]) == (1, ["old"])
    assert "already has old, so nothing was changed" in printed
    code, printed = seed(tmp_path, "--if-exists=skip")
    assert (code, scan(client, "old"), len(scan(client, "new"))) == (0, [], 1)
    assert "old: exists; left as it is\nold: lacks the stream of KEYS_ONLY\n" in printed
    assert seed(tmp_path, "--if-exists=write")[0] == 0
    assert scan(client, "old") == [{"pk": {"S": "a"}}]
    other = json.dumps(table("old")).replace('"S"', '"N"')
    code, printed = seed(write(tmp_path / "other.json", other), "--if-exists=write")
    assert (code, "has the keys {'pk': 'S'}, not {'pk': 'N'}" in printed) == (1, True)


def test_unprocessed_items_are_repeated_and_the_last_of_a_key_wins(seed, server, client, tmp_path):
    client.create_table(**table("items"))
    rows = [{"pk": f"{number % 100:02}", "n": number} for number in range(300)]
    fault = server.faults.unprocessed(times=4)
    code, printed = seed(write(tmp_path / "items.json", rows))
    result, announcement = printed.splitlines()
    assert (code, result) == (0, "items: 100 items written")
    assert announcement.startswith(f"quorate: writing to {server.endpoint} (us-east-1) as ")
    assert fault.hits == 4
    assert [int(item["n"]["N"]) for item in scan(client, "items")] == list(range(200, 300))
    write_export(tmp_path / "exports" / "1", [{"Keys": {"pk": {"S": "00"}}}], since=1, at=2)
    assert seed(tmp_path / "exports")[0] == 0
    assert len(scan(client, "items")) == 99


def test_mistakes_end_with_status_1(seed, client, tmp_path):
    definition = write(tmp_path / "table.json", table("items"))
    file = write(tmp_path / "items.json", [{"pk": "a"}, {"pk": 1}])
    code, printed = seed(file)
    assert (code, "the cluster has none of that name" in printed) == (1, True)
    code, printed = seed(definition, file)
    assert (code, client.list_tables()["TableNames"]) == (1, [])
    assert "items.json:1 [1]: the key 'pk' needs a value of type S; found one of type N" in printed
    write(file, [{"pk": "a"}, {"pk": "b", "text": "x" * 500_000}])
    code, printed = seed(definition, file)
    assert (code, "items: 1 item written, 1 REFUSED" in printed) == (1, True)


def test_a_dry_run_prints_a_seed_and_changes_nothing(seed, client, tmp_path):
    code, printed = seed(
        SAMPLES / "model.json",
        SAMPLES / "template.yaml",
        "--dry-run",
        "--parameter=Key.Arn=alias/a",
    )
    assert (code, len(printed.splitlines()), client.list_tables()["TableNames"]) == (0, 6, [])
    assert seed(write(tmp_path / "again.json", printed), "--dry-run") == (0, printed)


def test_a_local_cluster_is_seeded_over_tls_with_its_root_key(seed, tmp_path, monkeypatch, capsys):
    certs, key_id, secret = tmp_path / "certs", "A" * 20, "s" * 40
    assert main(["certs", "create", str(certs)]) == 0
    key = f"[default]\naws_access_key_id={key_id}\naws_secret_access_key={secret}\n"
    argv = ["--root-key-file", str(write(tmp_path / "key", key)), "--account-id", "123456789012"]
    root = (f"--root-access-key-id={key_id}", f"--root-secret-access-key={secret}")
    name = {"TableName": {"Ref": "AWS::AccountId"}}
    resource = {"Type": "AWS::Serverless::SimpleTable", "Properties": name}
    command = ["seed", str(write(tmp_path / "t.json", {"Resources": {"It": resource}}))]
    with running_local("--auth=enforce", f"--tls={certs}", *root) as server:
        admin = ProcessEntry("admin-0", "admin", "az1", 1, "", "", "", argv)
        cluster = ClusterFile(server.http, server.grpc, 1, [admin])
        monkeypatch.setattr(choosing, "read_cluster_file", lambda _: cluster)
        assert main(command) == 1
        assert "see AWS_CA_BUNDLE" in capsys.readouterr().err
        monkeypatch.setenv("AWS_CA_BUNDLE", str(certs / "ca.crt"))
        assert main([*command, "--to", server.http]) == 1
        assert "UnrecognizedClientException" in capsys.readouterr().err
        assert main(command) == 0
        assert capsys.readouterr().out == "123456789012: created\n"


def test_a_table_gets_the_key_of_its_template_or_else_the_managed_one(
    seed, server, client, tmp_path
):
    kms = server.kms_client()
    arn = kms.create_key()["KeyMetadata"]["Arn"]
    kms.create_alias(AliasName="alias/here", TargetKeyId=arn)
    code, printed = seed(
        write(tmp_path / "t.json", with_keys(own="alias/here", lost="alias/aws-only"))
    )
    assert (code, "there is no KMS key 'alias/aws-only'" in printed) == (0, True)
    managed = kms.describe_key(KeyId="alias/aws/dynamodb")["KeyMetadata"]["Arn"]
    for name, key in (("own", arn), ("lost", managed)):
        assert (
            client.describe_table(TableName=name)["Table"]["SSEDescription"]["KMSMasterKeyArn"]
            == key
        )


def test_a_described_table_keeps_its_vector_index(seed, client, tmp_path):
    made = client.create_table(**table("old"), VectorIndexes=[vector_index("near")])
    described = {"Table": made["TableDescription"] | {"TableName": "new"}}
    assert seed(write(tmp_path / "new.json", json.dumps(described, default=str)))[0] == 0
    (found,) = client.describe_table(TableName="new")["Table"]["VectorIndexes"]
    assert found.items() >= vector_index("near").items()
