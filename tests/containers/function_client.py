"""Has a zip file try to read its own cluster's secrets, as a program of its own that needs only boto3.

python function_client.py ENDPOINT CA_FILE SECRET...    it must read none, and be held to its MemorySize

CA_FILE and each SECRET are paths as the admin sees them. The first call creates the function.
"""

import io
import json
import sys
import time
import zipfile
from contextlib import suppress
from typing import Any

import boto3
from botocore.exceptions import ClientError

NAME = "reader"
PATIENCE_S = 120.0
SOURCE = """
import glob, os, ssl, time, urllib.request

def content(path):
    try:
        with open(path, "rb") as file:
            return file.read()
    except OSError:
        return b""

def handler(event, context):
    if event == "allocate":
        return len([b"x" * (300 << 20), time.sleep(30)])
    # Another process's view of the files would do as well as our own.
    roots = ["", *glob.glob("/proc/[0-9]*/root")]
    trust = ssl.create_default_context(cafile=os.environ["AWS_CA_BUNDLE"])
    return {
        "read": [path for path in event if any(content(root + path) for root in roots)],
        "sees_admin": any(b"QUORATE_CATALOG=" in content(each) for each in glob.glob("/proc/[0-9]*/environ")),
        "user": os.getuid(),
        "cluster": urllib.request.urlopen(os.environ["AWS_ENDPOINT_URL"] + "/ping", context=trust).status,
    }
"""


def _create(functions: Any, endpoint: str, ca_file: str) -> None:
    with suppress(functions.exceptions.ResourceNotFoundException):
        functions.get_function(FunctionName=NAME)
        return
    service = {"Service": "lambda.amazonaws.com"}
    statement = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": service}
    trust = json.dumps({"Version": "2012-10-17", "Statement": statement})
    iam = boto3.client("iam", endpoint_url=endpoint)
    role = iam.create_role(RoleName=NAME, AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    with zipfile.ZipFile(code := io.BytesIO(), "w") as archive:
        archive.writestr("index.py", SOURCE)
    _patiently(
        functions.create_function,
        Runtime="python3.11",
        Handler="index.handler",
        Role=role,
        Code={"ZipFile": code.getvalue()},
        Timeout=45,
        Environment={"Variables": {"AWS_CA_BUNDLE": ca_file}},
    )


def _patiently(call: Any, **members: Any) -> Any:
    """Repeat a call while an admin or its runner is starting, or has not yet heard of the role."""
    end = time.monotonic() + PATIENCE_S
    while True:
        try:
            return call(FunctionName=NAME, **members)
        except ClientError:
            if time.monotonic() > end:
                raise
            time.sleep(1.0)


def main(endpoint: str, ca_file: str, *secrets: str) -> str:
    """Return what was seen."""
    functions = boto3.client("lambda", endpoint_url=endpoint)
    _create(functions, endpoint, ca_file)

    def invoke(event: object) -> Any:
        return json.load(_patiently(functions.invoke, Payload=json.dumps(event))["Payload"])

    seen = invoke(secrets)
    assert seen.get("cluster") == 200, seen
    assert (seen["read"], seen["sees_admin"]) == ([], False), seen
    killed = invoke("allocate")
    assert isinstance(killed, dict), "300 MB fit into a MemorySize of 128"
    assert killed["errorType"] == "Runtime.OutOfMemory", killed
    return f"as user {seen['user']}, it reads none of {len(secrets)} secrets, and is killed for its memory"


if __name__ == "__main__":
    print(main(*sys.argv[1:]))
