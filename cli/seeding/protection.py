"""What protects a table in the seed's files, and what of it `quorate seed` can give to a table of a cluster. Pure.

A database for tests goes without all this. A cluster gets it, or the user waives each kind by its name.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from typing import Any, Final

from cli.seeding.seed import Seed
from cli.templates import tables
from cli.templates.contents import Resource, Table
from cli.templates.errors import SeedError
from cli.templates.inputs import Inputs, is_emptied
from cli.templates.properties import oddities
from cli.templates.stacks import is_created

_Members = dict[str, Any]
_RECOVERY: Final = {"PointInTimeRecoveryEnabled": bool, "RecoveryPeriodInDays": int}


@dataclass(slots=True)
class Protection:
    """What a table is to have, by the words of `--leave-out`.

    Attributes:
        wanted: For "encryption" its key, for "recovery" its specification, for "policies" the members of a
            description with the ARNs that have one, and True for the other kinds.
        unknown: Why the files do not tell whether, or how, the table has a kind.
    """

    wanted: dict[str, Any] = field(default_factory=dict)
    unknown: dict[str, str] = field(default_factory=dict)

    def creation(self) -> _Members:
        """The members that it adds to CreateTable."""
        members: _Members = {}
        if key := self.wanted.get("encryption"):
            members["SSESpecification"] = tables.encryption(key)
        if "deletion-protection" in self.wanted:
            members["DeletionProtectionEnabled"] = True
        return members


def protection_of(table: Table, seed: Seed, inputs: Inputs, waived: Collection[str]) -> Protection:
    """Return what the files say of a table, without the `waived` kinds. Raises `SeedError` for a slip in it."""
    found = Protection()
    readers = _of_template(table.resource, seed, inputs) if table.resource else _of_json(table)
    for kind, read in readers.items():
        if kind in waived:
            continue
        inputs.fallbacks.clear()
        try:
            if value := read():
                found.wanted[kind] = value
            elif emptied := sorted(filter(is_emptied, inputs.fallbacks)):
                found.unknown[kind] = f"{emptied[0]}, which may be why the table gets no {kind}"
        except SeedError as error:
            found.unknown[kind] = str(error)
    return found


def _of_json(table: Table) -> dict[str, Callable[[], Any]]:
    """A request of CreateTable is sent as it is, so only a description needs more."""
    described = table.description or {}

    def key() -> Any:
        encryption = described.get("SSEDescription")
        return isinstance(encryption, dict) and encryption.get("KMSMasterKeyArn")

    def requested_key() -> Any:
        asked = table.request.get("SSESpecification")
        return isinstance(asked, dict) and asked.get("KMSMasterKeyId")

    return {
        "encryption": lambda: key() or requested_key(),
        "deletion-protection": lambda: (table.request | described).get("DeletionProtectionEnabled"),
        "policies": lambda: ["TableArn"] * ("ResourcePolicy" in table.request),
        "replicas": lambda: bool(described.get("Replicas")),
    }


def _of_template(resource: Resource, seed: Seed, inputs: Inputs) -> dict[str, Callable[[], Any]]:
    for each in oddities(resource.kind, resource.value):
        if each.is_misplaced:
            raise SeedError(*each.reason.split(": ", 1))
    properties = own = resource.value["Properties"]
    region = resource.value.child({"Ref": "AWS::Region"}, "")
    stream = "StreamSpecification"
    if resource.kind == tables.GLOBAL_TABLE:
        own, stream = tables.replica_in(properties, region), "ReplicaStreamSpecification"

    owners = {"TableArn": own, "LatestStreamArn": own[stream]}

    def is_protected() -> bool:
        value = own["DeletionProtectionEnabled"]
        return value.get() is not None and value.boolean()

    def recovery() -> _Members | None:
        asked: _Members = own["PointInTimeRecoverySpecification"].read(_RECOVERY)
        return asked if asked.get("PointInTimeRecoveryEnabled") else None

    def has_replicas() -> bool:
        name = resource.value.child({"Ref": resource.name.rpartition("/")[2]}, "")
        of_cdk = (
            each.value
            for part in seed.parts
            for each in part.resources
            if each.kind == tables.CDK_REPLICA and is_created(each.value)
        )
        return len(properties["Replicas"].elements()) > 1 or any(
            each["Properties"]["TableName"].text() == name.text() for each in of_cdk
        )

    def check_tags() -> None:
        # Policies may refer to tags. Those that can be read are in the request already.
        if resource.kind == tables.SIMPLE_TABLE:
            values = list(own["Tags"].members().values())
        else:
            values = [each[part] for each in own["Tags"].elements() for part in ("Key", "Value")]
        for value in values:
            value.text()
        inputs.fallbacks.clear()  # an empty value is a tag too

    return {
        "encryption": lambda: tables.kms_key(resource, region, inputs),
        "deletion-protection": is_protected,
        "recovery": recovery,
        "policies": lambda: [name for name, each in owners.items() if each["ResourcePolicy"].get()],
        "replicas": has_replicas,
        "tags": check_tags,
    }
