"""Requests to the console's paths, as a browser or a script would send them."""

import json
from contextlib import closing
from http.client import HTTPConnection

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest

from tests.support.enforcing import REGION, ROOT_KEY
from tests.support.waiting import wait_until

TIMEOUT_S = 90


def send(endpoint, method, path, headers=(), body=None):
    """Status, headers and body of the answer."""
    with closing(HTTPConnection(endpoint.removeprefix("http://"), timeout=TIMEOUT_S)) as link:
        link.request(method, path, body, dict(headers))
        answer = link.getresponse()
        return answer.status, answer.headers, answer.read()


def call(endpoint, name, request=None, key=ROOT_KEY, headers=(), signed_for=None):
    """The JSON of the answer; of an error, its `code` and `message`. With `key` None it is not signed."""
    body = request if isinstance(request, bytes) else json.dumps(request or {}).encode()
    url = f"{endpoint}/console/api/{signed_for or name}"
    signed = AWSRequest("POST", url, {"Content-Type": "application/json", **dict(headers)}, body)
    if key is not None:
        SigV4Auth(key, "dynamodb", REGION).add_auth(signed)
    status, _, text = send(endpoint, "POST", f"/console/api/{name}", signed.headers.items(), body)
    answer = json.loads(text)
    if status == 200:
        return answer
    message = answer.get("message", answer.get("Message"))
    return {"code": answer["__type"].rpartition("#")[2], "message": message}


def allow(action, resource="*", **more):
    return {"Effect": "Allow", "Action": action, "Resource": resource, **more}


def create_table(dynamodb, name, *keys, **more):
    """A table on demand with string keys, by default `pk`; returns when it is active."""
    keys = keys or ("pk",)
    dynamodb.create_table(
        TableName=name,
        KeySchema=[
            {"AttributeName": key, "KeyType": kind}
            for key, kind in zip(keys, ("HASH", "RANGE"), strict=False)
        ],
        AttributeDefinitions=[{"AttributeName": key, "AttributeType": "S"} for key in keys],
        BillingMode="PAY_PER_REQUEST",
        **more,
    )
    wait_until(lambda: dynamodb.describe_table(TableName=name)["Table"]["TableStatus"] == "ACTIVE")


def warm(dynamodb, table, key):
    """Write one key of a table often enough for it to be sampled."""
    for _ in range(4):
        dynamodb.put_item(TableName=table, Item={"pk": {"S": key}, "fill": {"S": "x" * 20_000}})
