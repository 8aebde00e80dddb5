"""What transcripts cannot say about resource policies: streams' ARNs, and keys of recreated users."""

import json

import pytest
from botocore.exceptions import ClientError

from tests.support.enforcing import ACCOUNT
from tests.unit.router.table_operations_harness import CREATE


def grant(user):
    principal = {"AWS": f"arn:aws:iam::{ACCOUNT}:user/{user}"}
    return json.dumps(
        {
            "Statement": {
                "Effect": "Allow",
                "Principal": principal,
                "Action": "dynamodb:*",
                "Resource": "*",
            }
        }
    )


def test_a_stream_is_governed_by_its_own_policy_only(enforcing):
    name, root = "stream-grant", enforcing.client("dynamodb")
    streams = enforcing.client("dynamodbstreams", enforcing.new_user(name))
    stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    made = root.create_table(
        TableName=name, StreamSpecification=stream, ResourcePolicy=grant(name), **CREATE
    )
    arn = made["TableDescription"]["LatestStreamArn"]
    with pytest.raises(ClientError, match="AccessDenied"):
        streams.describe_stream(StreamArn=arn)
    root.put_resource_policy(ResourceArn=arn, Policy=grant(name))
    shard = streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"][0]["ShardId"]
    iterator = streams.get_shard_iterator(StreamArn=arn, ShardId=shard, ShardIteratorType="LATEST")[
        "ShardIterator"
    ]
    assert streams.get_records(ShardIterator=iterator)["Records"] == []
    root.delete_resource_policy(ResourceArn=arn)
    with pytest.raises(ClientError, match="AccessDenied"):
        streams.get_records(ShardIterator=iterator)
    root.delete_table(TableName=name)


def test_a_grant_follows_the_user_and_not_the_name(enforcing):
    name, root = "user-grant", enforcing.client("dynamodb")
    first = enforcing.client("dynamodb", enforcing.new_user(name))
    made = root.create_table(TableName=name, ResourcePolicy=grant(name), **CREATE)
    enforcing.client("iam").update_user(UserName=name, NewUserName=f"{name}-renamed")
    second = enforcing.client("dynamodb", enforcing.new_user(name))
    assert first.scan(TableName=name)["Count"] == 0
    with pytest.raises(ClientError, match="AccessDenied"):
        second.scan(TableName=name)
    shown = root.get_resource_policy(ResourceArn=made["TableDescription"]["TableArn"])["Policy"]
    assert json.loads(shown) == json.loads(grant(f"{name}-renamed"))
    root.delete_table(TableName=name)
