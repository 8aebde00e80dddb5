"""An in-process cluster that serves boto3 and uses every feature whose state a cluster backup keeps."""

import asyncio
import json
import time
from contextlib import ExitStack, asynccontextmanager, closing, contextmanager
from functools import cache, partial

import boto3

from catalog.erasures.rows import ErasureRow
from datamodel.items.erased_keys import erased_keys
from proto.admin_pb2 import SetQuotaRequest
from quorate._local.control.routes import Control
from quorate._local.flags import flags_of
from quorate._local.front_door import FrontDoor
from router.main import endpoints_of
from runtime.cluster.catalog import insert
from runtime.process.platform import Platform
from runtime.settings.setting import ROUTER
from tests.local.backups.operators import ACCOUNT, operated
from tests.local.database import HERE, INDEX, STREAM
from tests.support import dax, keyed_tables, triggers, vectors
from tests.support.waiting import wait_until

OLD_KEY, NEW_KEY = "o" * 44, "n" * 44
KINESIS = f"arn:aws:kinesis:{HERE}:{ACCOUNT}:stream/changes"
TAGS = [{"Key": "team", "Value": "shop"}]
DASHBOARD = json.dumps({"widgets": []})
GREETS = "import os\ndef handler(event, context):\n    return os.environ['GREETING']"
_session = cache(boto3.Session)


def policy(**members):
    statement = {"Effect": "Allow", "Action": "dynamodb:GetItem", "Resource": "*"} | members
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


class Outside:
    """One server that plays a function and a Kinesis stream, and keeps the keys of the items that each gets."""

    def __init__(self):
        self.url, self.called, self.streamed = "", [], []

    def answer(self, request):
        records = request.get("Records")
        if records is None:
            return 200, b'{"StreamDescriptionSummary": {"StreamStatus": "ACTIVE"}}'
        if "Data" in records[0]:
            self.streamed += [each["PartitionKey"] for each in records]
            return 200, json.dumps({"Records": [{} for _ in records]}).encode()
        self.called += [each["dynamodb"]["Keys"]["pk"]["S"] for each in records]
        return None


@contextmanager
def outside():
    server = Outside()
    with triggers.http_function(server.answer) as server.url:
        yield server


@asynccontextmanager
async def served(store, world, *flags):
    """Yield an encrypted `Operated` with the member `client`, which makes boto3 clients. Use those in a thread."""
    flags = (
        *("--encryption=on", "--function-code=on", "--http-port=0", "--grpc-port=0"),
        f"--trigger-endpoints=kinesis={world.url}",
        *flags,
    )
    async with operated(store, *flags) as cluster:
        database, options = cluster.database, cluster.database._flags
        backend = FrontDoor(database, Control(database, [HERE]), HERE)
        machine = Platform(now=time.monotonic, wall_clock=time.time, random_bytes=bytes)
        endpoints = endpoints_of(flags_of(ROUTER, HERE, options), machine, backend, lambda: True)
        options.urls[HERE] = url = f"http://{(await endpoints.start()).http}"
        # DAX's control API only counts the ports, so none is opened.
        services = database.router(HERE).services
        services.dax = type(services.dax)(ports=range(1, 3))
        try:
            with ExitStack() as stack:
                keys = {"aws_access_key_id": "any", "aws_secret_access_key": "any"}
                make = partial(_session().client, region_name=HERE, endpoint_url=url, **keys)
                cluster.client = cache(lambda name: stack.enter_context(closing(make(name))))
                yield cluster
        finally:
            await endpoints.stop(0)


async def use_everything(cluster, world):
    """Return the id of the mapping, when its trigger and the destination have delivered the item `first`."""
    mapping = await asyncio.to_thread(use_services, cluster.client, world)
    keys = erased_keys("S", bytes(16), [{"S": "forgotten"}], [])
    erasure = ErasureRow("plain", "e1", keys, int(cluster.database.now() * 1e6))
    await cluster.admin.catalog.write([insert(erasure)])
    quota = SetQuotaRequest(prefix="orders", limits={"tables": 5, "bytes": 1 << 30})
    await cluster.admin.api.SetQuota(quota, None)
    return mapping


def use_services(client, world):
    """Do the part of `use_everything` that needs only AWS's APIs."""
    _use_identities(client("iam"))
    stream = _use_tables(client("dynamodb"), _use_kms(client("kms")))
    place = {
        "ServiceNamespace": "dynamodb",
        "ResourceId": "table/plain",
        "ScalableDimension": "dynamodb:table:ReadCapacityUnits",
    }
    client("application-autoscaling").register_scalable_target(
        **place, MinCapacity=2, MaxCapacity=20
    )
    client("cloudwatch").put_composite_alarm(AlarmName="never", AlarmRule="FALSE", Tags=TAGS)
    client("cloudwatch").put_dashboard(DashboardName="shop", DashboardBody=DASHBOARD)
    client("cloudwatch").tag_resource(
        ResourceARN=f"arn:aws:cloudwatch::{ACCOUNT}:dashboard/shop", Tags=TAGS
    )
    dax.create_cluster(client("dax"), parameters={"record-ttl-millis": 1234}, Tags=TAGS)
    functions = client("lambda")
    environment = {"Variables": {"GREETING": "hello"}}
    layers = [triggers.publish_layer(functions, {"python/helper.py": ""})]
    triggers.zip_function(
        functions,
        GREETS,
        "greets",
        Environment=environment,
        Tags={"a": "b"},
        Layers=layers,
        Publish=True,
    )
    functions.create_alias(FunctionName="greets", Name="live", FunctionVersion="1")
    triggers.url_function(functions, world.url, "listens")
    mapping = triggers.connect(functions, stream, "listens", BatchSize=7)
    client("dynamodb").enable_kinesis_streaming_destination(TableName="orders", StreamArn=KINESIS)
    wait_until(lambda: destination_of(client) == "ACTIVE", 60, "the destination", 0.02)
    triggers.put(client("dynamodb"), ["first"], g={"S": "x"})
    wait_until(lambda: world.called and world.streamed, 60, "the deliveries", 0.02)
    return mapping


def destination_of(client):
    answer = client("dynamodb").describe_kinesis_streaming_destination(TableName="orders")
    (destination,) = answer["KinesisDataStreamDestinations"]
    assert destination["StreamArn"] == KINESIS
    return destination["DestinationStatus"]


def _use_identities(iam):
    managed = iam.create_policy(PolicyName="reads", PolicyDocument=policy())["Policy"]["Arn"]
    iam.create_group(GroupName="readers")
    iam.attach_group_policy(GroupName="readers", PolicyArn=managed)
    iam.create_user(UserName="alice", Tags=TAGS)
    iam.add_user_to_group(UserName="alice", GroupName="readers")
    iam.create_access_key(UserName="alice")
    trust = {
        "Effect": "Allow",
        "Action": "sts:AssumeRole",
        "Principal": {"Service": "lambda.amazonaws.com"},
    }
    document = json.dumps({"Version": "2012-10-17", "Statement": [trust]})
    iam.create_role(RoleName="functions", AssumeRolePolicyDocument=document)
    iam.create_open_id_connect_provider(Url="https://issuer.invalid", ClientIDList=["shop"])


def _use_kms(kms):
    key = kms.create_key()["KeyMetadata"]["Arn"]
    kms.create_alias(AliasName="alias/shop", TargetKeyId=key)
    kms.create_grant(
        KeyId=key, GranteePrincipal=f"arn:aws:iam::{ACCOUNT}:root", Operations=["Decrypt"]
    )
    return key


def _use_tables(dynamodb, key):
    """Create `orders`, `plain` and `vectors`; return the ARN of the stream of the first."""
    arn = f"arn:aws:dynamodb:{HERE}:{ACCOUNT}:table/orders"
    settings = {
        "SSESpecification": keyed_tables.under(key),
        "Tags": TAGS,
        "DeletionProtectionEnabled": True,
        "ResourcePolicy": policy(
            Resource=arn, Principal={"AWS": f"arn:aws:iam::{ACCOUNT}:user/alice"}
        ),
    }
    dynamodb.create_table(**keyed_tables.definition("orders", **INDEX, **STREAM, **settings))
    stream = keyed_tables.settled(dynamodb, "orders")["LatestStreamArn"]
    live = {"Enabled": True, "AttributeName": "expires"}
    dynamodb.update_time_to_live(TableName="orders", TimeToLiveSpecification=live)
    keyed_tables.keep_history(dynamodb, "orders")
    for index in ({}, {"IndexName": "byg"}):
        dynamodb.update_contributor_insights(
            TableName="orders", ContributorInsightsAction="ENABLE", **index
        )
    units = {"ReadCapacityUnits": 5, "WriteCapacityUnits": 7}
    dynamodb.create_table(
        **keyed_tables.definition("plain", BillingMode="PROVISIONED", ProvisionedThroughput=units)
    )
    dynamodb.create_table(**vectors.table(vectors.index(), name="vectors"))
    for name in ("plain", "vectors"):
        keyed_tables.settled(dynamodb, name)
        dynamodb.put_item(TableName=name, Item=vectors.item("first", [1, 2]))
    return stream
