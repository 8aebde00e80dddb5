"""For each listing, how to ask for it, and how to add and remove its entries."""

import json
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from catalog.backups.bulk_puts import BulkRow
from catalog.backups.exports import ExportRow
from catalog.backups.imports import ImportRow
from catalog.dax.rows import CONFIGURATION, DaxConfiguration
from catalog.scaling import activities
from catalog.scaling.rows import activities_of, activities_row
from catalog.scaling.targets import Place
from catalog.tables.table_descriptions import PARTITIONS_TAG
from runtime.cluster import catalog
from runtime.triggers.store import LogLine, TriggerStore
from tests.local.backups.bucket_jobs import settle
from tests.local.backups.everything import DASHBOARD, policy
from tests.local.backups.operators import ACCOUNT
from tests.local.database import HERE, STREAM
from tests.support import dax, keyed_tables, triggers

ROOT = f"arn:aws:iam::{ACCOUNT}:root"
SCALING = "application-autoscaling"


class Scene(NamedTuple):
    """A listing that is ready to be filled.

    Attributes:
        ids: A JMESPath expression that gives a unique id for each entry of an answer.
        add: Adds entries, given an unused name. None if the listing has all its entries already.
        remove: Removes an entry, given its id. None if nothing can.
        request: The members of every request.
        count: How many entries to add, or how many there are without `add`.
        limit: The constant that limits a page, if a request cannot.
    """

    ids: str
    add: Callable[[str], object] | None = None
    remove: Callable[[str], object] | None = None
    request: Mapping[str, object] = {}
    count: int = 4
    limit: str = ""


SCENES = {}
"""By service and operation, a function that makes the `Scene` of the cluster, a client and an unused name."""


def scene(service, operation, **arguments):
    def register(function):
        SCENES[service, operation] = partial(function, **arguments)
        return function

    return register


def by(call, member, **others):
    """Return a function that passes its argument to an operation as this member."""
    return lambda value: call(**{member: value}, **others)


def write_row(cluster, write):
    async def plan():
        return [write], None

    cluster.run(cluster.services.catalog.change(plan, 1, lambda: 30))


# --- DynamoDB and its streams ---


def create_table(cluster, name, **members):
    answer = cluster.client("dynamodb").create_table(**keyed_tables.definition(name, **members))
    cluster.run(settle(cluster.database))
    return answer["TableDescription"]


def delete_table(cluster, name):
    cluster.client("dynamodb").delete_table(TableName=name)
    cluster.run(settle(cluster.database))


@scene("dynamodb", "ListTables")
def _tables(cluster, _client, _own):
    return Scene("TableNames", partial(create_table, cluster), partial(delete_table, cluster))


@scene("dynamodb", "ListGlobalTables")
def _global_tables(cluster, client, _own):
    def add(name):
        create_table(cluster, name, **STREAM)
        client.create_global_table(GlobalTableName=name, ReplicationGroup=[{"RegionName": HERE}])

    return Scene("GlobalTables[].GlobalTableName", add, partial(delete_table, cluster))


@scene(
    "dynamodb",
    "ListContributorInsights",
    ids="ContributorInsightsSummaries[].[IndexName || TableName][]",
)
@scene("cloudwatch", "DescribeInsightRules", ids="InsightRules[].Name")
def _insights(cluster, _client, _own, ids):
    tables = []

    def add(name):
        tables.append(create_table(cluster, name)["TableName"])
        cluster.client("dynamodb").update_contributor_insights(
            TableName=name,
            ContributorInsightsAction="ENABLE",
            ContributorInsightsMode="THROTTLED_KEYS",
        )

    def remove(entry):
        delete_table(cluster, max((name for name in tables if name in entry), key=len))

    return Scene(ids, add, remove)


@scene("dynamodb", "ListBackups")
def _backups(cluster, client, _own):
    def remove(arn):
        cluster.run(settle(cluster.database))
        client.delete_backup(BackupArn=arn)

    return Scene(
        "BackupSummaries[].BackupArn",
        by(client.create_backup, "BackupName", TableName="plain"),
        remove,
    )


def _bucket_jobs(cluster, ids, row_type, start):
    def add(name):
        cluster.database.buckets.make(name)
        start(name)
        cluster.run(settle(cluster.database))

    def expire(arn):
        row = cluster.services.catalog.view.rows(row_type)[arn.rpartition("/")[2]]
        write_row(cluster, catalog.remove(row))

    return Scene(ids, add, expire)


@scene("dynamodb", "ListExports")
def _exports(cluster, client, _own):
    arn = keyed_tables.settled(client, "orders")["TableArn"]
    start = by(client.export_table_to_point_in_time, "S3Bucket", TableArn=arn)
    return _bucket_jobs(cluster, "ExportSummaries[].ExportArn", ExportRow, start)


@scene("dynamodb", "ListImports")
def _imports(cluster, client, _own):
    def start(name):
        client.import_table(
            S3BucketSource={"S3Bucket": name},
            InputFormat="DYNAMODB_JSON",
            TableCreationParameters=keyed_tables.definition(name),
        )

    return _bucket_jobs(cluster, "ImportSummaryList[].ImportArn", ImportRow, start)


@scene("dynamodb", "ListBulkOperations")
def _bulk_puts(cluster, client, own):
    def start(name):
        client.start_bulk_put_items(
            TableName=own,
            InputS3Configuration={"S3Bucket": name, "InputFormat": "DYNAMODB_JSON"},
            OutputS3Configuration={"S3Bucket": name, "OutputType": ["ERROR"]},
        )

    create_table(cluster, own)
    return _bucket_jobs(cluster, "BulkOperationsSummaryList[].BulkOperationArn", BulkRow, start)


@scene("dynamodbstreams", "ListStreams")
def _streams(cluster, _client, _own):
    return Scene("Streams[].StreamArn", partial(create_table, cluster, **STREAM))


@scene("dynamodbstreams", "DescribeStream")
def _shards(cluster, _client, own):
    table = create_table(cluster, own, **STREAM, Tags=[{"Key": PARTITIONS_TAG, "Value": "4"}])
    return Scene("Shards[].ShardId", request={"StreamArn": table["LatestStreamArn"]})


# --- Application Auto Scaling ---

NAMESPACE = {"ServiceNamespace": "dynamodb"}
READS = NAMESPACE | {"ScalableDimension": "dynamodb:table:ReadCapacityUnits"}


@scene(SCALING, "DescribeScalableTargets", member="ScalableTargets")
@scene(SCALING, "DescribeScalingPolicies", member="ScalingPolicies")
def _targets(cluster, client, _own, member):
    def add(name):
        units = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
        create_table(cluster, name, BillingMode="PROVISIONED", ProvisionedThroughput=units)
        target = READS | {"ResourceId": f"table/{name}"}
        client.register_scalable_target(**target, MinCapacity=1, MaxCapacity=9)
        if member == "ScalingPolicies":
            metric = {"PredefinedMetricType": "DynamoDBReadCapacityUtilization"}
            tracking = {"TargetValue": 50, "PredefinedMetricSpecification": metric}
            client.put_scaling_policy(
                **target,
                PolicyName="same",
                PolicyType="TargetTrackingScaling",
                TargetTrackingScalingPolicyConfiguration=tracking,
            )

    remove = by(client.deregister_scalable_target, "ResourceId", **READS)
    return Scene(f"{member}[].ResourceId", add, remove, NAMESPACE)


@scene(SCALING, "DescribeScheduledActions")
def _scheduled_actions(_cluster, client, _own):
    target = READS | {"ResourceId": "table/plain"}
    action = {"Schedule": "at(2099-01-01T00:00:00)", "ScalableTargetAction": {"MinCapacity": 3}}
    add = by(client.put_scheduled_action, "ScheduledActionName", **target, **action)
    remove = by(client.delete_scheduled_action, "ScheduledActionName", **target)
    return Scene("ScheduledActions[].ScheduledActionName", add, remove, NAMESPACE)


@scene(SCALING, "DescribeScalingActivities")
def _activities(cluster, _client, own):
    place, now_ms, row = Place(own, None, "read"), int(time.time() * 1000), None

    def add(name):
        nonlocal row
        write = catalog.update if row else catalog.insert
        new = activities.capacity_set(name, place, 1, "a test", now_ms)
        row = activities_row(activities_of(row, place).plus([new], now_ms), row, now_ms)
        write_row(cluster, write(row))

    request = NAMESPACE | {"ResourceId": place.resource_id}
    return Scene("ScalingActivities[].ActivityId", add, None, request)


# --- CloudWatch and Logs ---

COMPOSITE = {"AlarmTypes": ["CompositeAlarm"]}


@scene("cloudwatch", "DescribeAlarms")
def _alarms(_cluster, client, _own):
    add = by(client.put_composite_alarm, "AlarmName", AlarmRule="FALSE")
    return Scene(
        "CompositeAlarms[].AlarmName",
        add,
        lambda name: client.delete_alarms(AlarmNames=[name]),
        COMPOSITE,
    )


@scene("cloudwatch", "DescribeAlarmHistory")
def _alarm_history(_cluster, client, _own):
    add = by(client.put_composite_alarm, "AlarmName", AlarmRule="FALSE")
    request = COMPOSITE | {"HistoryItemType": "ConfigurationUpdate"}
    return Scene("AlarmHistoryItems[].HistorySummary", add, None, request)


@scene("cloudwatch", "ListDashboards")
def _dashboards(_cluster, client, _own):
    return Scene(
        "DashboardEntries[].DashboardName",
        by(client.put_dashboard, "DashboardName", DashboardBody=DASHBOARD),
        lambda name: client.delete_dashboards(DashboardNames=[name]),
        limit="router.services.cloudwatch.dashboards.LISTED_MAX",
    )


def _put_metric(client, namespace, time_s, name):
    data = [{"MetricName": name, "Value": 1, "Timestamp": time_s}]
    client.put_metric_data(Namespace=namespace, MetricData=data)


@scene("cloudwatch", "ListMetrics")
def _metrics(_cluster, client, own):
    add = partial(_put_metric, client, own, time.time())
    limit = "router.services.cloudwatch.metrics.LISTED_MAX"
    return Scene("Metrics[].MetricName", add, None, {"Namespace": own}, limit=limit)


@scene("cloudwatch", "GetMetricData")
def _datapoints(_cluster, client, own):
    now_s = time.time()
    query = {"Id": "all", "Expression": f"SEARCH('{{{own}}}', 'Sum', 60)"}
    request = {"MetricDataQueries": [query], "StartTime": now_s - 600, "EndTime": now_s}
    add = partial(_put_metric, client, own, now_s - 300)
    return Scene("MetricDataResults[?Values].Label", add, None, request)


@scene("logs", "FilterLogEvents")
def _log_events(cluster, _client, _own):
    services = cluster.services
    store = TriggerStore(services.catalog, services.client, time.time)
    return Scene(
        "events[].logStreamName",
        lambda admin: cluster.run(store.put("log#greets", {admin: [LogLine(5, 0, "text")]})),
        lambda admin: cluster.run(store.put("log#greets", {admin: []})),
        {"logGroupName": "/aws/lambda/greets"},
    )


# --- IAM ---


def _create(iam, noun, name):
    """Create an entity, and return the member that names it in requests."""
    if noun == "policy":
        made = iam.create_policy(PolicyName=name, PolicyDocument=policy())
        return {"PolicyArn": made["Policy"]["Arn"]}
    if noun == "open_id_connect_provider":
        made = iam.create_open_id_connect_provider(Url=f"https://{name}.invalid")
        return {"OpenIDConnectProviderArn": made["OpenIDConnectProviderArn"]}
    trust = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": ROOT}}
    more = {"AssumeRolePolicyDocument": json.dumps({"Statement": [trust]})}
    named = {f"{noun.title()}Name": name}
    getattr(iam, f"create_{noun}")(**named, **(more if noun == "role" else {}))
    return named


@scene("iam", "ListUsers", noun="user", ids="Users[].UserName")
@scene("iam", "ListGroups", noun="group", ids="Groups[].GroupName")
@scene("iam", "ListRoles", noun="role", ids="Roles[].RoleName")
@scene("iam", "ListPolicies", noun="policy", ids="Policies[].Arn")
def _entities(_cluster, iam, _own, noun, ids):
    member = "PolicyArn" if noun == "policy" else f"{noun.title()}Name"
    return Scene(ids, partial(_create, iam, noun), by(getattr(iam, f"delete_{noun}"), member))


@scene("iam", "GetAccountAuthorizationDetails")
def _details(cluster, iam, own):
    ids = "[RoleDetailList[].RoleName, GroupDetailList[].Arn][]"
    for noun in ("role", "group"):
        _create(iam, noun, own)
    return _entities(cluster, iam, own, "role", ids)._replace(request={"Filter": ["Role", "Group"]})


@scene("iam", "ListUserPolicies", noun="user")
@scene("iam", "ListGroupPolicies", noun="group")
@scene("iam", "ListRolePolicies", noun="role")
def _inline_policies(_cluster, iam, own, noun):
    owner = _create(iam, noun, own)
    add = by(getattr(iam, f"put_{noun}_policy"), "PolicyName", PolicyDocument=policy(), **owner)
    remove = by(getattr(iam, f"delete_{noun}_policy"), "PolicyName", **owner)
    return Scene("PolicyNames", add, remove, owner)


@scene("iam", "ListAttachedUserPolicies", noun="user")
@scene("iam", "ListAttachedGroupPolicies", noun="group")
@scene("iam", "ListAttachedRolePolicies", noun="role")
def _attached_policies(_cluster, iam, own, noun):
    owner = _create(iam, noun, own)
    return Scene(
        "AttachedPolicies[].PolicyArn",
        lambda name: getattr(iam, f"attach_{noun}_policy")(**owner, **_create(iam, "policy", name)),
        by(getattr(iam, f"detach_{noun}_policy"), "PolicyArn", **owner),
        owner,
    )


@scene("iam", "ListEntitiesForPolicy")
def _users_of_policy(_cluster, iam, own):
    owner = _create(iam, "policy", own)
    return Scene(
        "PolicyUsers[].UserName",
        lambda name: iam.attach_user_policy(**owner, **_create(iam, "user", name)),
        by(iam.detach_user_policy, "UserName", **owner),
        owner,
    )


@scene("iam", "GetGroup", noun="group", other="User")
@scene("iam", "ListGroupsForUser", noun="user", other="Group")
def _memberships(_cluster, iam, own, noun, other):
    owner = _create(iam, noun, own)
    return Scene(
        f"{other}s[].{other}Name",
        lambda name: iam.add_user_to_group(**owner, **_create(iam, other.lower(), name)),
        by(iam.remove_user_from_group, f"{other}Name", **owner),
        owner,
    )


def _longest_tag(name):
    return name.rjust(128, "語")


@scene("iam", "ListUserTags", noun="user")
@scene("iam", "ListRoleTags", noun="role")
@scene("iam", "ListPolicyTags", noun="policy")
@scene("iam", "ListOpenIDConnectProviderTags", noun="open_id_connect_provider")
def _tags(_cluster, iam, own, noun):
    owner, tag = _create(iam, noun, own), getattr(iam, f"tag_{noun}")
    return Scene(
        "Tags[].Key",
        lambda name: tag(**owner, Tags=[{"Key": _longest_tag(name), "Value": ""}]),
        lambda key: getattr(iam, f"untag_{noun}")(**owner, TagKeys=[key]),
        owner,
    )


@scene("iam", "ListAccessKeys")
def _access_keys(_cluster, iam, own):
    owner = _create(iam, "user", own)
    remove = by(iam.delete_access_key, "AccessKeyId", **owner)
    return Scene(
        "AccessKeyMetadata[].AccessKeyId",
        lambda _: iam.create_access_key(**owner),
        remove,
        owner,
        2,
    )


@scene("iam", "ListPolicyVersions")
def _policy_versions(_cluster, iam, own):
    owner = _create(iam, "policy", own)
    return Scene(
        "Versions[].VersionId",
        lambda _: iam.create_policy_version(**owner, PolicyDocument=policy()),
        by(iam.delete_policy_version, "VersionId", **owner),
        owner,
    )


@scene("iam", "SimulateCustomPolicy", PolicyInputList=[policy()])
@scene("iam", "SimulatePrincipalPolicy", PolicySourceArn=f"arn:aws:iam::{ACCOUNT}:user/alice")
def _simulation(_cluster, _iam, _own, **request):
    actions = [f"dynamodb:{verb}Item" for verb in ("Put", "Get", "Update", "Delete")]
    return Scene("EvaluationResults[].EvalActionName", request=request | {"ActionNames": actions})


# --- KMS ---


def _new_key(kms):
    return {"KeyId": kms.create_key()["KeyMetadata"]["KeyId"]}


@scene("kms", "ListKeys")
def _keys(_cluster, kms, _own):
    return Scene("Keys[].KeyId", lambda _: _new_key(kms))


@scene("kms", "ListAliases")
def _key_aliases(_cluster, kms, _own):
    create = by(kms.create_alias, "AliasName", TargetKeyId=_new_key(kms)["KeyId"])
    remove = by(kms.delete_alias, "AliasName")
    return Scene("Aliases[].AliasName", lambda name: create(f"alias/{name}"), remove)


@scene("kms", "ListGrants")
@scene("kms", "ListRetirableGrants", RetiringPrincipal=ROOT)
def _grants(_cluster, kms, _own, **request):
    key = _new_key(kms)
    grant = {"GranteePrincipal": ROOT, "Operations": ["Decrypt"], **key, **request}
    add, remove = by(kms.create_grant, "Name", **grant), by(kms.revoke_grant, "GrantId", **key)
    return Scene("Grants[].GrantId", add, remove, request or key)


@scene("kms", "ListKeyPolicies")
def _key_policies(_cluster, kms, _own):
    return Scene("PolicyNames", request=_new_key(kms), count=1)


@scene("kms", "ListResourceTags")
def _key_tags(_cluster, kms, _own):
    def add(name):
        kms.tag_resource(**key, Tags=[{"TagKey": _longest_tag(name), "TagValue": ""}])

    key = _new_key(kms)
    return Scene("Tags[].TagKey", add, lambda tag: kms.untag_resource(**key, TagKeys=[tag]), key)


@scene("kms", "ListKeyRotations")
def _rotations(_cluster, kms, _own):
    key = _new_key(kms)
    return Scene("Rotations[].KeyMaterialId", lambda _: kms.rotate_key_on_demand(**key), None, key)


# --- Lambda ---


@scene("lambda", "ListFunctions")
def _functions(cluster, client, _own):
    add = partial(triggers.url_function, client, cluster.function_url)
    return Scene("Functions[].FunctionName", add, by(client.delete_function, "FunctionName"))


@scene("lambda", "ListVersionsByFunction")
def _versions(_cluster, client, _own):
    def add(name):
        client.update_function_configuration(**function, Description=name)
        client.publish_version(**function)

    function = {"FunctionName": "greets"}
    remove = by(client.delete_function, "Qualifier", **function)
    return Scene("Versions[].Version", add, remove, function, count=10)


@scene("lambda", "ListAliases")
def _function_aliases(_cluster, client, _own):
    function = {"FunctionName": "greets"}
    add = by(client.create_alias, "Name", FunctionVersion="1", **function)
    return Scene("Aliases[].Name", add, by(client.delete_alias, "Name", **function), function)


@scene("lambda", "ListLayers")
def _layers(_cluster, client, _own):
    remove = by(client.delete_layer_version, "LayerName", VersionNumber=1)
    return Scene("Layers[].LayerName", partial(triggers.publish_layer, client, {"a": ""}), remove)


@scene("lambda", "ListLayerVersions")
def _layer_versions(_cluster, client, own):
    return Scene(
        "LayerVersions[].Version",
        lambda name: triggers.publish_layer(client, {name: ""}, own),
        by(client.delete_layer_version, "VersionNumber", LayerName=own),
        {"LayerName": own},
    )


@scene("lambda", "ListEventSourceMappings")
def _mappings(cluster, client, own):
    stream = create_table(cluster, own, **STREAM)["LatestStreamArn"]

    def add(name):
        triggers.url_function(client, cluster.function_url, name)
        triggers.connect(client, stream, name, Enabled=False)

    return Scene("EventSourceMappings[].UUID", add, by(client.delete_event_source_mapping, "UUID"))


# --- DAX ---


@scene("dax", "DescribeClusters")
def _caches(cluster, client, _own):
    cluster.services.dax = type(cluster.services.dax)(ports=range(1, 9))  # they are only counted
    remove = by(client.delete_cluster, "ClusterName")
    return Scene("Clusters[].ClusterName", partial(dax.create_cluster, client), remove)


@scene("dax", "DescribeParameterGroups", noun="Parameter")
@scene("dax", "DescribeSubnetGroups", noun="Subnet", SubnetIds=["subnet-1"])
def _groups(_cluster, client, _own, noun, **members):
    add = by(getattr(client, f"create_{noun.lower()}_group"), f"{noun}GroupName", **members)
    remove = by(getattr(client, f"delete_{noun.lower()}_group"), f"{noun}GroupName")
    return Scene(f"{noun}Groups[].{noun}GroupName", add, remove)


@scene("dax", "DescribeParameters", ParameterGroupName="cache")
@scene("dax", "DescribeDefaultParameters")
def _parameters(_cluster, _client, _own, **request):
    return Scene("Parameters[].ParameterName", request=request, count=2)


@scene("dax", "DescribeEvents")
def _events(cluster, client, _own):
    def expire(name):
        row = cluster.services.catalog.view.rows(DaxConfiguration)[CONFIGURATION]
        kept = [each for each in row.events if each["SourceName"] != name]
        write_row(cluster, catalog.update(replace(row, events=kept, version=row.version + 1)))

    add = by(client.create_subnet_group, "SubnetGroupName", SubnetIds=["subnet-1"])
    return Scene("Events[].SourceName", add, expire, {"SourceType": "SUBNET_GROUP"})
