"""Builds templates for the tests of `quorate apply`."""

TABLE = "AWS::DynamoDB::Table"
UNITS = {"ReadCapacityUnits": 5, "WriteCapacityUnits": 5}
PROVISIONED = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": UNITS}


def keys(*names):
    return [
        {"AttributeName": name, "KeyType": kind}
        for name, kind in zip(names, ("HASH", "RANGE"), strict=False)
    ]


def index(name, *attributes, projection="ALL", **more):
    """A secondary index. Without attributes, its key is named as the index is."""
    schema = keys(*(attributes or [name]))
    return {
        "IndexName": name,
        "KeySchema": schema,
        "Projection": {"ProjectionType": projection},
    } | more


def vector_index(name, dimensions=2):
    return {
        "IndexName": name,
        "VectorAttribute": {"AttributeName": "embedding"},
        "Dimensions": dimensions,
        "DistanceFunction": "COSINE",
        "Projection": {"ProjectionType": "KEYS_ONLY"},
    }


def properties(*indexes, name="orders", key=("pk",), numbers=(), **more):
    """The properties of an on-demand table. Attributes are strings, but for `numbers`."""
    found = {"TableName": name, "KeySchema": keys(*key), "BillingMode": "PAY_PER_REQUEST", **more}
    if indexes:
        units = {"ProvisionedThroughput": UNITS} if "ProvisionedThroughput" in more else {}
        found["GlobalSecondaryIndexes"] = [units | each for each in indexes]
    parts = (found, *indexes, *more.get("LocalSecondaryIndexes", ()))
    used = sorted({each["AttributeName"] for part in parts for each in part["KeySchema"]})
    found["AttributeDefinitions"] = [
        {"AttributeName": each, "AttributeType": "N" if each in numbers else "S"} for each in used
    ]
    return found


def table(*indexes, **more):
    return {"Type": TABLE, "Properties": properties(*indexes, **more)}


def template(*indexes, resources=(), **more):
    """A template with the table `orders`, whose logical ID is `Orders`."""
    return {"Resources": {"Orders": table(*indexes, **more), **dict(resources)}}


def scaling(least=5, most=50, percent=70, policy="reads", **more):
    """The resources that scale the reads of `Orders`."""
    target = {
        "ServiceNamespace": "dynamodb",
        "ResourceId": {"Fn::Sub": "table/${Orders}"},
        "ScalableDimension": "dynamodb:table:ReadCapacityUnits",
        "MinCapacity": least,
        "MaxCapacity": most,
        "RoleARN": {"Fn::GetAtt": "Role.Arn"},
    }
    tracking = {
        "TargetValue": percent,
        "PredefinedMetricSpecification": {
            "PredefinedMetricType": "DynamoDBReadCapacityUtilization"
        },
    }
    members = {
        "PolicyName": policy,
        "PolicyType": "TargetTrackingScaling",
        "ScalingTargetId": {"Ref": "Target"},
        "TargetTrackingScalingPolicyConfiguration": tracking,
    }
    return {
        "Role": {"Type": "AWS::IAM::Role"},
        "Target": {
            "Type": "AWS::ApplicationAutoScaling::ScalableTarget",
            "Properties": target | more,
        },
        "Policy": {"Type": "AWS::ApplicationAutoScaling::ScalingPolicy", "Properties": members},
    }


def policy(action, resource="*"):
    root = {"Fn::Sub": "arn:aws:iam::${AWS::AccountId}:root"}
    statement = {
        "Effect": "Allow",
        "Principal": {"AWS": root},
        "Action": action,
        "Resource": resource,
    }
    return {"PolicyDocument": {"Version": "2012-10-17", "Statement": [statement]}}


def tags(**values):
    return [{"Key": key, "Value": value} for key, value in values.items()]


def expiry(attribute):
    return {"TimeToLiveSpecification": {"AttributeName": attribute, "Enabled": True}}
