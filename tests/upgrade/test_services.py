"""A cluster that uses every feature (`tests.local.backups.everything`) describes all as it did, and goes on."""

import json

import pytest

from tests.cluster.harness import wait_until
from tests.local.backups.everything import ACCOUNT, HERE, outside, use_services
from tests.support import keyed_tables, triggers
from tests.support.ports import free_ports
from tests.upgrade.releases import python_of
from tests.upgrade.samples import ONE_OF_EACH, commits_of, opened, serving
from tests.upgrade.test_all_features import keys_in, quorate

pytestmark = pytest.mark.timeout(600)

TABLES = ("orders", "plain", "vectors")
ORDERS = f"arn:aws:dynamodb:{HERE}:{ACCOUNT}:table/orders"
QUESTIONS = (
    *(("dynamodb", "describe_table", {"TableName": name}) for name in TABLES),
    *(("dynamodb", "scan", {"TableName": name, "ConsistentRead": True}) for name in TABLES),
    ("dynamodb", "scan", {"TableName": "orders", "IndexName": "byg"}),
    ("dynamodb", "describe_time_to_live", {"TableName": "orders"}),
    ("dynamodb", "describe_contributor_insights", {"TableName": "orders"}),
    ("dynamodb", "describe_kinesis_streaming_destination", {"TableName": "orders"}),
    ("dynamodb", "get_resource_policy", {"ResourceArn": ORDERS}),
    ("dynamodb", "list_tags_of_resource", {"ResourceArn": ORDERS}),
    ("dynamodb", "list_backups", {}),
    ("dynamodb", "list_exports", {}),
    ("application-autoscaling", "describe_scalable_targets", {"ServiceNamespace": "dynamodb"}),
    ("cloudwatch", "describe_alarms", {"AlarmTypes": ["CompositeAlarm"]}),
    ("cloudwatch", "get_dashboard", {"DashboardName": "shop"}),
    ("dax", "describe_parameters", {"ParameterGroupName": "cache"}),
    ("iam", "get_group", {"GroupName": "readers"}),
    ("iam", "get_role", {"RoleName": "functions"}),
    ("iam", "list_access_keys", {"UserName": "alice"}),
    ("iam", "list_attached_group_policies", {"GroupName": "readers"}),
    ("iam", "list_open_id_connect_providers", {}),
    ("kms", "describe_key", {"KeyId": "alias/shop"}),
    ("lambda", "get_function_configuration", {"FunctionName": "greets:live"}),
    ("lambda", "list_layers", {}),
)
COUNTED_LATER = ("ItemCount", "TableSizeBytes", "IndexSizeBytes")


def flags_for(data, world):
    return (
        *ONE_OF_EACH,
        "--function-code=on",
        "--history-days=15",  # dashboards need the history
        f"--dax-ports={free_ports(1)[0]}",
        f"--trigger-endpoints=kinesis={world.url}",
        f"--backup-store={data / 'backups'}",
    )


def facts(value, path):
    """Yield a line for each value in an answer."""
    if isinstance(value, dict | list):
        for name, each in value.items() if isinstance(value, dict) else enumerate(value):
            if name not in ("ResponseMetadata", *COUNTED_LATER):
                yield from facts(each, f"{path}.{name}")
    else:
        yield f"{path} = {json.dumps(value, default=lambda time: time.timestamp())}"


def compact(line):
    """Releases up to 1.0.0rc2 answered a resource policy with the blanks that it was given."""
    return line.replace(" ", "") if line.startswith("get_resource_policy") else line


def answers(cluster):
    return [
        compact(line)
        for service, method, members in QUESTIONS
        for line in facts(getattr(cluster.api(service), method)(**members), f"{method}({members})")
    ]


def make(source, data):
    with outside() as world, serving(data, *flags_for(data, world), source=source) as old:
        mapping = use_services(old.api, world)
        # The function's stored port could be anybody's when the sample is opened.
        old.api("lambda").update_event_source_mapping(UUID=mapping, Enabled=False)
        client = old.api("dynamodb")
        backup = keyed_tables.back_up(client, "orders")
        (data / "buckets/exports").mkdir(parents=True)
        client.export_table_to_point_in_time(TableArn=ORDERS, S3Bucket="exports")
        wait_until(
            lambda: client.list_exports()["ExportSummaries"][0]["ExportStatus"] == "COMPLETED",
            120,
            "the export",
        )
        assert quorate(old, "backup", "old", python=python_of(source))[0] == 0
        return {"mapping": mapping, "backup": backup, "answers": answers(old)}


def check_items_and_functions(cluster):
    for name in TABLES:
        assert keys_in(cluster.api("dynamodb"), name) == {"first"}
    assert triggers.invoke(cluster.api("lambda"), name="greets:live") == (False, "hello")


@pytest.mark.parametrize("commit", commits_of("services"))
def test_all_is_there_and_comes_back_from_backups(tmp_path, commit):
    with opened("services", commit, data := tmp_path / "data") as expected, outside() as world:
        with serving(data, *flags_for(data, world)) as cluster:
            assert not set(map(compact, expected["answers"])) - set(answers(cluster))
            check_items_and_functions(cluster)
            client, functions = cluster.api("dynamodb"), cluster.api("lambda")
            functions.update_function_code(FunctionName="listens", ImageUri=world.url)
            functions.update_event_source_mapping(UUID=expected["mapping"], Enabled=True)
            triggers.put(client, ["later"])
            wait_until(lambda: "later" in world.called and world.streamed, 60, "the deliveries")
            client.restore_table_from_backup(TargetTableName="back", BackupArn=expected["backup"])
            keyed_tables.settled(client, "back")
            assert keys_in(client, "back") == {"first"}
            wait_until(lambda: quorate(cluster, "backups", "verify")[0] == 0, 120, "verified", 1)

        with serving(tmp_path / "new", *flags_for(data, world)) as new:
            code, restore = quorate(new, "restore", "old")
            assert code == 0, restore
            check_items_and_functions(new)
