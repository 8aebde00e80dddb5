"""Writes docs/run/api-coverage.md: every operation of the service's model, and what this code does with it.

Run as `python docs/api_coverage.py`; with `--check` it only says whether the file is up to date. What is
implemented is read from the code (the operations, the gRPC service); `MEMBERS` below names the members of
implemented operations that do less than on AWS, and why.
"""

import argparse
import json
import sys
import textwrap
from pathlib import Path

from datamodel.api.operations import IMPLEMENTED_OPERATIONS
from datamodel.api.shapes import REQUEST_TYPES as DYNAMODB_TYPES
from proto import dynamodb_pb2
from services.scaling.requests import OPERATIONS, REQUEST_TYPES

ROOT = Path(__file__).resolve().parent.parent
OUTPUT = ROOT / "docs" / "run" / "api-coverage.md"
MODEL = ROOT / "datamodel" / "api" / "service_model.json"

_REFUSED = "refused with a ValidationException"

# Members of implemented operations that do less than on AWS. Every name is checked against the model.
MEMBERS: dict[str, dict[str, str]] = {
    "CreateGlobalTable": {
        "ReplicationGroup": "made, while AWS refuses new global tables of version 2017.11.29",
    },
    "CreateTable": {
        "GlobalTableSettingsReplicationMode": _REFUSED,
        "GlobalTableSourceArn": _REFUSED,
        "Tags": "a tag `quorate:partitions` sets the number of partitions (1 to 256), beyond AWS",
    },
    "ExportTableToPointInTime": {
        "FilterSpecification": "at most 64 KB",
    },
    "RestoreTableFromBackup": {
        "BackupArn": "of another region only if both regions use one backup store",
    },
    "RestoreTableToPointInTime": {
        "SourceTableArn": "of another region only if both regions use one backup store",
    },
    "StartBulkPutItems": {
        "PerformanceTier": "changes only the limit of the input's size",
    },
    "TagResource": {
        "Tags": "in effect at once; no pause between changes (1.5 s on AWS)",
    },
    "TransactWriteItems": {
        "ClientRequestToken": "regional and strong tables have separate tokens; "
        "the same request is known again for up to twenty minutes (ten on AWS)",
    },
    "UpdateTable": {
        "BillingMode": "how often it may become on demand is a setting of the router",
        "DeletionProtectionEnabled": "no pause between changes (15 s on AWS)",
        "GlobalTableSettingsReplicationMode": _REFUSED,
        "GlobalTableWitnessUpdates": "the witness's region serves nothing, but stores all items",
        "MultiRegionConsistency": "STRONG only in the three regions of the stretch cluster, without a KMS key, "
        "and without settings for a single replica",
        "ProvisionedThroughput": "how often it may be decreased is a setting of the router",
        "ReplicaUpdates": "a replica that others were made from can go at once (after 24 hours on AWS)",
        "SSESpecification": "as many changes as you like (four a day on AWS); backups follow the key",
        "TableClass": "recorded and shown; as many changes as you like (two in 30 days on AWS)",
    },
    "UpdateTableReplicaAutoScaling": {
        "ProvisionedWriteCapacityAutoScalingUpdate": "`AutoScalingRoleArn` is taken and has no effect",
        "TableName": f"a strong table is {_REFUSED}",
    },
    "UpdateTimeToLive": {
        "TimeToLiveSpecification": "the time between two changes is a setting of the router (an hour)",
    },
}

_HEAD = """\
# API coverage

Written by `make coverage-doc` from the service's model and the code; do not edit.
"""


def newer_operations() -> list[str]:
    """Operations that the installed botocore knows and our copy of the model does not."""
    from botocore.loaders import Loader

    model = Loader().load_service_model("dynamodb", "service-2")
    return sorted(set(model["operations"]) - set(_model()["operations"]))


def _model() -> dict[str, dict[str, dict[str, object]]]:
    model: dict[str, dict[str, dict[str, object]]] = json.loads(MODEL.read_text(encoding="utf-8"))
    return model


def _members(operation: str) -> set[str]:
    request = DYNAMODB_TYPES[operation]
    return set(request.__struct_fields__)


def _lists(operations: dict[str, set[str]]) -> list[str]:
    """A paragraph for each title that has operations."""
    return [
        textwrap.fill(f"**{title}:** {', '.join(sorted(names))}.", 140) + "\n"
        for title, names in operations.items()
        if names
    ]


def render() -> str:
    """The document."""
    known = set(_model()["operations"])
    implemented = set(IMPLEMENTED_OPERATIONS)
    grpc = {m.name for m in dynamodb_pb2.DESCRIPTOR.services_by_name["DynamoDB"].methods}
    assert implemented <= known, implemented - known
    for operation, members in MEMBERS.items():
        accepted = _members(operation)
        assert operation in implemented
        assert set(members) <= accepted, (operation, set(members) - accepted)
    lines = [_HEAD, f"{len(implemented)} of {len(known)} operations are implemented.", ""]
    lines += _lists(
        {
            "Over HTTP and gRPC": implemented & grpc,
            "Only over HTTP": implemented - grpc,
            "Missing": known - implemented,
        }
    )
    lines += ["## Members that do less than on AWS", ""]
    lines += [
        "Every other member of an implemented operation works; a difference from AWS is a bug.",
        "",
    ]
    lines += ["| Operation | Member | Here |", "| --- | --- | --- |"]
    for operation in sorted(MEMBERS):
        for member, note in sorted(MEMBERS[operation].items()):
            lines.append(f"| {operation} | {member} | {note} |")
    lines += ["", "## Application Auto Scaling", ""]
    lines += [
        f"{len(REQUEST_TYPES)} of {len(OPERATIONS)} operations, for DynamoDB's targets, over HTTP: "
    ]
    lines[-1] += "see [Auto scaling](scaling.md#auto-scaling)."
    served = set(REQUEST_TYPES)
    lines += ["", *_lists({"Served": served, "Refused, as on AWS": set(OPERATIONS) - served})]
    return "\n".join(lines)


def main() -> int:
    """Write the document, or compare it."""
    parser = argparse.ArgumentParser(prog="docs/api_coverage.py", description=__doc__)
    parser.add_argument(
        "--check", action="store_true", help="do not write; fail when it would change"
    )
    check = parser.parse_args().check
    text = render()
    if check:
        return 0 if OUTPUT.exists() and OUTPUT.read_text(encoding="utf-8") == text else 1
    OUTPUT.write_text(text, encoding="utf-8")
    newer = newer_operations()
    if newer:
        sys.stdout.write(f"botocore knows operations that our model does not: {', '.join(newer)}\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
