"""`quorate seed` against a running server."""

import json
import os

import pytest

from cli.client import choosing, endpoints
from cli.main import main
from cli.up.cluster_file import ClusterFile, ProcessEntry
from quorate.testing import local
from tests.local.applying.templates import expiry, policy, template, vector_index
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
    arguments = SAMPLES, "--parameter=Env=prod", "--leave-out=encryption", "--leave-out=replicas"
    code, printed = seed(*arguments)
    assert code == 0, printed
    assert "music: created\n" in printed
    assert "music: 2 items written\n" in printed
    assert len(client.list_tables()["TableNames"]) == 10
    live = client.describe_time_to_live(TableName="store-prod-orders")["TimeToLiveDescription"]
    assert live == {"TimeToLiveStatus": "ENABLED", "AttributeName": "expires"}
    assert [item["pk"]["S"] for item in scan(client, "shoes")] == ["a", "b"]
    assert seed(*arguments, "--if-exists=write")[0] == 0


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
    assert (seed(tmp_path / "exports")[0], len(scan(client, "items"))) == (1, 100)
    assert seed(tmp_path / "exports", "--if-exists=write")[0] == 0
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


def test_a_table_gets_the_key_of_its_template_or_with_consent_the_managed_one(
    seed, server, client, tmp_path
):
    kms = server.kms_client()
    arn = kms.create_key()["KeyMetadata"]["Arn"]
    kms.create_alias(AliasName="alias/here", TargetKeyId=arn)
    file = write(tmp_path / "t.json", with_keys(lost="alias/aws-only", own="alias/here"))
    code, printed = seed(file)
    assert (code, "there is no KMS key 'alias/aws-only'" in printed) == (1, True)
    assert client.list_tables()["TableNames"] == []
    assert seed(file, "--leave-out=encryption")[0] == 0
    code, printed = seed(
        write(tmp_path / "u.json", with_keys(lost="alias/here")), "--if-exists=write"
    )
    assert (code, "encryption, which the existing table lacks" in printed) == (1, True)
    assert (
        seed(write(tmp_path / "u.json", with_keys(own="alias/here")), "--if-exists=write")[0] == 0
    )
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


def recovery_days(client):
    found = client.describe_continuous_backups(TableName="orders")["ContinuousBackupsDescription"]
    return found["PointInTimeRecoveryDescription"].get("RecoveryPeriodInDays")


def test_a_table_gets_the_recovery_and_deletion_protection_of_its_template(seed, client, tmp_path):
    recovery = {"PointInTimeRecoveryEnabled": True, "RecoveryPeriodInDays": 7}
    written = template(DeletionProtectionEnabled=True, PointInTimeRecoverySpecification=recovery)
    file = write(tmp_path / "t.json", written)
    assert seed(file, "--leave-out=recovery")[0] == 0
    described = client.describe_table(TableName="orders")["Table"]
    assert (described["DeletionProtectionEnabled"], recovery_days(client)) == (True, None)
    assert (seed(file, "--if-exists=write")[0], recovery_days(client)) == (0, 7)
    copied = json.dumps({"Table": described | {"TableName": "copy"}}, default=str)
    assert seed(write(tmp_path / "copy.json", copied))[0] == 0
    assert client.describe_table(TableName="copy")["Table"]["DeletionProtectionEnabled"]


REGIONS = [{"Region": "us-east-1"}, {"Region": "eu-west-1"}]
OF_THE_CDK = {"TableName": {"Ref": "Orders"}, "Region": "eu-west-1"}
GLOBAL = template(Replicas=REGIONS)
GLOBAL["Resources"]["Orders"]["Type"] = "AWS::DynamoDB::GlobalTable"
IF_GIVEN = template(DeletionProtectionEnabled={"Fn::If": ["IsProd", True, False]}) | {
    "Parameters": {"Stage": {"Type": "String"}},
    "Conditions": {"IsProd": {"Fn::Equals": [{"Ref": "Stage"}, "prod"]}},
}


@pytest.mark.parametrize(
    ("written", "kind"),
    [
        (template(ResourcePolicy=policy("dynamodb:GetItem")), "policies"),
        (template(Tags=[{"Key": "team", "Value": {"Fn::ImportValue": "team"}}]), "tags"),
        (
            template(
                SSESpecification={"SSEEnabled": True, "KMSMasterKeyId": {"Fn::ImportValue": "k"}}
            ),
            "encryption",
        ),
        (GLOBAL, "replicas"),
        (
            template(
                resources={"R": {"Type": "Custom::DynamoDBReplica", "Properties": OF_THE_CDK}}
            ),
            "replicas",
        ),
        (
            {
                "Table": table("orders")
                | {"BillingModeSummary": {"BillingMode": "PAY_PER_REQUEST"}, "Replicas": REGIONS}
            },
            "replicas",
        ),
        (IF_GIVEN, "deletion-protection"),
    ],
)
def test_a_protection_that_cannot_be_kept_needs_its_flag(seed, client, tmp_path, written, kind):
    arguments = [
        write(tmp_path / "t.json", written),
        *["--parameter=Stage="] * (written is IF_GIVEN),
    ]
    code, printed = seed(*arguments)
    assert (code, client.list_tables()["TableNames"]) == (1, [])
    assert printed.endswith(f"give --leave-out {kind}\n")
    assert seed(*arguments, f"--leave-out={kind}")[0] == 0
    assert client.list_tables()["TableNames"] == ["orders"]


def test_a_table_that_apply_has_protected_is_seeded(seed, server, client, tmp_path):
    file = write(tmp_path / "t.json", template(ResourcePolicy=policy("dynamodb:GetItem")))
    write(tmp_path / "orders.json", [{"pk": "a"}])
    assert main(["apply", str(file), "--to", server.endpoint, "--yes"]) == 0
    assert (seed(tmp_path, "--if-exists=write")[0], len(scan(client, "orders"))) == (0, 1)
    arn = client.describe_table(TableName="orders")["Table"]["TableArn"]
    client.delete_resource_policy(ResourceArn=arn)
    assert "policies, which the existing table lacks" in seed(tmp_path, "--if-exists=write")[1]


def test_an_item_is_overwritten_only_with_consent(seed, client, tmp_path):
    client.create_table(**table("items"))
    first = {"pk": {"S": "a"}, "n": {"N": "1.50"}, "set": {"SS": ["y", "x"]}}
    file = write(tmp_path / "items.json", [first])
    assert [seed(file)[0], seed(file)[0]] == [0, 0]
    changed = {"pk": {"S": "a"}, "n": {"N": "2"}}
    client.put_item(TableName="items", Item=changed)
    write(file, [*({"pk": {"S": f"b{n:03}"}} for n in range(120)), first])
    code, printed = seed(file)
    assert (code, scan(client, "items")) == (1, [changed])
    assert ("would overwrite or delete 1 item that" in printed, "[120]" in printed) == (True, True)
    code, printed = seed(file, "--if-exists=skip")
    assert (code, "items: 1 item left as found" in printed) == (0, True)
    assert (scan(client, "items")[0], len(scan(client, "items"))) == (changed, 121)
    assert seed(file, "--if-exists=write")[0] == 0
    assert scan(client, "items")[0]["n"] == {"N": "1.5"}


def test_a_batch_deletes_only_with_consent(seed, client, tmp_path):
    client.create_table(**table("items"))
    a, b, c, absent = ({"pk": {"S": key}} for key in ("a", "b", "c", "absent"))
    for key in (a, b):
        client.put_item(TableName="items", Item=key)
    writes = [{"DeleteRequest": {"Key": key}} for key in (absent, a)] + [
        {"PutRequest": {"Item": c}}
    ]
    file = write(tmp_path / "batch.json", {"items": writes})
    code, printed = seed(file)
    assert (code, scan(client, "items")) == (1, [a, b])
    assert f"it would delete 1 of them, as with {file}:1 items[1]" in printed
    code, printed = seed(file, write(tmp_path / "table.json", table("items")))
    assert (code, scan(client, "items")) == (1, [a, b])
    assert "--if-exists write, which also deletes the items under 2 keys" in printed
    code, printed = seed(file, "--if-exists=skip")
    assert (code, "1 item left as found" in printed, scan(client, "items")) == (0, True, [a, b, c])
    code, printed = seed(file, "--if-exists=write")
    assert (code, scan(client, "items")) == (0, [b, c])
    assert "items: 1 item written\nitems: 2 keys deleted\n" in printed


def test_a_key_to_delete_has_nothing_but_the_key(seed, client, tmp_path):
    client.create_table(**table("items"))
    client.put_item(TableName="items", Item={"pk": {"S": "a"}})
    writes = [{"DeleteRequest": {"Key": {"pk": "a", "sk": "old"}}}]
    code, printed = seed(write(tmp_path / "batch.json", {"items": writes}), "--if-exists=write")
    assert (code, len(scan(client, "items"))) == (1, 1)
    assert "items[0]: the key to delete has 'sk', which is no key attribute" in printed


def test_a_described_table_keeps_its_class(seed, client, tmp_path):
    client.create_table(**table("old"), TableClass="STANDARD_INFREQUENT_ACCESS")
    answer = client.describe_table(TableName="old")
    answer["Table"]["TableName"] = "new"
    assert seed(write(tmp_path / "new.json", json.dumps(answer, default=str)))[0] == 0
    summary = client.describe_table(TableName="new")["Table"]["TableClassSummary"]
    assert summary["TableClass"] == "STANDARD_INFREQUENT_ACCESS"


def test_a_table_that_would_be_imported_is_named(seed, server, client, tmp_path, capsys):
    file = write(tmp_path / "t.json", template(ImportSourceSpecification={"InputFormat": "CSV"}))
    code, printed = seed(file)
    assert (code, client.list_tables()["TableNames"]) == (4, ["orders"])
    assert "Properties.ImportSourceSpecification: skipped: nothing is imported" in printed
    server.reset()
    # CloudFormation imports only into a new table.
    assert [main(["apply", str(file), "--to", server.endpoint, "--yes"]) for _ in "12"] == [4, 0]
    assert "except: Orders.ImportSourceSpecification: nothing is" in capsys.readouterr().err


def test_a_setting_that_is_left_to_apply_is_named_for_a_new_table(seed, tmp_path):
    file = write(tmp_path / "t.json", template(KinesisStreamSpecification={"StreamArn": "arn"}))
    code, printed = seed(file)
    assert (code, "KinesisStreamSpecification: skipped: only `quorate apply`" in printed) == (
        4,
        True,
    )
    assert seed(file, "--if-exists=write")[0] == 0


def test_a_protection_that_misses_its_variable_changes_the_exit_code(seed, tmp_path):
    resources = template(DeletionProtectionEnabled="${env:SHOP_PROTECTS, false}")
    service = {"service": "shop", "frameworkVersion": "3", "resources": resources}
    file = write(tmp_path / "serverless.json", service)
    assert seed(file, "--dry-run")[0] == 0
    write(tmp_path / ".env", "SHOP_PROTECTS=true")
    code, printed = seed(file, "--dry-run")
    assert (code, "${env:SHOP_PROTECTS} takes its fallback" in printed) == (4, True)


def test_time_to_live_on_items_needs_consent(seed, server, client, tmp_path):
    client.create_table(**table("orders"))
    client.put_item(
        TableName="orders", Item={"pk": {"S": "a"}, "at": {"N": str(int(server.clock.now()) - 9)}}
    )
    arguments = write(tmp_path / "t.json", template(**expiry("at"))), "--if-exists=write"
    for more, code, left in (([], 1, 1), (["--accept-loss=orders"], 0, 0)):
        ended, printed = seed(*arguments, *more)
        assert (ended, "has passed (1 of its 1 item now)" in printed) == (code, code == 1), printed
        server.clock.advance(60)
        assert len(scan(client, "orders")) == left


def test_what_is_left_out_changes_the_exit_code(seed, client, tmp_path):
    write(tmp_path / "t.json", template())
    assert seed(tmp_path)[0] == 0
    write(tmp_path / "orders.csv", "pk\na\n")
    code, printed = seed(tmp_path, "--if-exists=write")
    assert (code, "orders.csv: skipped" in printed) == (4, True)
    misplaced = template(name="other")
    misplaced["Resources"]["Orders"]["DeletionProtectionEnabled"] = True
    assert seed(write(tmp_path / "t.json", misplaced))[0] == 1
    assert client.list_tables()["TableNames"] == ["orders"]


def test_a_filtered_export_does_not_stand_for_its_table(seed, client, tmp_path):
    client.create_table(**table("items"))
    rows = [{"Item": {"pk": {"S": key}}} for key in "ab"]
    write_export(tmp_path / "all" / "1", rows, at=1)
    summary = write_export(tmp_path / "all" / "2", rows[:1], at=2) / "manifest-summary.json"
    write(summary, json.loads(summary.read_text()) | {"hasFilter": True})
    code, printed = seed(tmp_path / "all")
    assert (code, "it has a filter" in printed, scan(client, "items")) == (1, True, [])
    assert (seed(summary.parent)[0], len(scan(client, "items"))) == (0, 1)
