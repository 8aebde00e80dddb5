"""Writes and reads seeds for tests. The files in `samples` were written for these tests."""

import gzip
import json
from pathlib import Path

from cli.seeding.reading import read_seed
from cli.templates.inputs import Inputs

SAMPLES = Path(__file__).parent / "samples"
KEYS = {
    "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "BillingMode": "PAY_PER_REQUEST",
}


def read(*paths, environment=(), bytes_max=1 << 20, exists=None, **parameters):
    inputs = Inputs("us-east-1", "000000000000", parameters, "--parameter", dict(environment))
    return read_seed(paths, inputs, bytes_max, exists)


def write(file, content):
    """Write bytes, text, or anything else as JSON; returns the file."""
    file.parent.mkdir(parents=True, exist_ok=True)
    text = content if isinstance(content, str | bytes) else json.dumps(content)
    file.write_bytes(text if isinstance(text, bytes) else text.encode())
    return file


def table(name):
    return {"TableName": name, **KEYS}


def with_keys(**keys):
    """A template with a table for each name, which has that KMS key."""
    resources = {}
    for name, key in keys.items():
        members = KEYS | {"SSESpecification": {"SSEEnabled": True, "KMSMasterKeyId": key}}
        resources[name] = {"Type": "AWS::DynamoDB::Table", "Properties": members}
    return {"Resources": resources}


def tables(seed):
    return {step.table: json.loads(step.body) for step in seed.tables}


def items(seed):
    return [(step.table, json.loads(step.body)) for step in seed.items]


def write_export(folder, lines, *, at, since=None, output_format="DYNAMODB_JSON"):
    """An export of the table `items`. Times are days of one month; with `since` it is incremental."""
    name = f"f{folder.name}.{'ion' if output_format == 'ION' else 'json'}.gz"
    text = "".join(f"{each if isinstance(each, str) else json.dumps(each)}\n" for each in lines)
    write((folder.parent if since else folder) / "data" / name, gzip.compress(text.encode()))
    listed = {"itemCount": len(lines), "md5Checksum": "", "dataFileS3Key": f"p/data/{name}"}
    write(folder / "manifest-files.json", listed)
    days = {"exportFromTime": since, "exportToTime": at} if since else {"exportTime": at}
    summary = {
        "tableArn": "arn:aws:dynamodb:us-east-1:123456789012:table/items",
        "itemCount": len(lines),
        "outputFormat": output_format,
        **{name: f"2026-01-{day:02}T00:00:00.000Z" for name, day in days.items()},
    }
    write(folder / "manifest-summary.json", summary)
    write(folder / "_started", "")
    return folder
