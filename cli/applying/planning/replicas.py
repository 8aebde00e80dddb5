"""Replicas in other regions, with what UpdateTable can set of them from here: class and read throughput."""

from cli.applying.planning.steps import Draft
from cli.applying.settings import Setting
from cli.applying.wanted import (
    Mention,
    Replica,
    class_of,
    is_on_demand,
    throughput_parts,
)
from cli.client.definitions import Members
from cli.templates.tables import MANAGED_KEY


def replicas_of(table: Members) -> dict[str, Members]:
    """The replicas of a described table by region, without those that are being deleted or were never made."""
    return {
        each["RegionName"]: each
        for each in table.get("Replicas", ())
        if each.get("ReplicaStatus") not in ("DELETING", "CREATION_FAILED")
    }


def add_removals(draft: Draft) -> None:
    """Add the deletion of the replicas that the user has named. A replica is a table, so no other goes."""
    if Setting.REPLICAS in draft.options.left_out:
        return
    for region in (it for it in replicas_of(draft.table) if it not in draft.wanted.replicas):
        if (name := f"{draft.plan.name}@{region}") in draft.options.deletes:
            members = {"ReplicaUpdates": [{"Delete": {"RegionName": region}}]}
            draft.update(f"delete the replica in {region}", members, loss=f"the table in {region}")
        else:
            draft.plan.notes.append(
                f"the replica in {region} is in no template, and stays; --delete {name} deletes it"
            )


def add_replicas(draft: Draft) -> None:
    """Add the creation of replicas, and changes of their own settings."""
    present = replicas_of(draft.table)
    for region, replica in draft.wanted.replicas.items():
        mention = Mention(Setting.REPLICAS, region)
        own = _overrides(draft, replica, present.get(region, {}))
        if region not in present:
            members = {"RegionName": region, **own, **_key(draft, region, replica)}
            draft.update(
                f"create a replica in {region}", {"ReplicaUpdates": [{"Create": members}]}, mention
            )
        elif own:
            text = f"set the class and the read throughput of the replica in {region}"
            draft.update(
                text, {"ReplicaUpdates": [{"Update": {"RegionName": region, **own}}]}, mention
            )


def _key(draft: Draft, region: str, replica: Replica) -> Members:
    if replica.key and replica.key != MANAGED_KEY:
        return {"KMSMasterKeyId": replica.key}
    if draft.wanted.key and draft.wanted.key != MANAGED_KEY:
        draft.plan.obstacles.append(
            f"the table has a KMS key, so its replica in {region} needs one too"
        )
    return {}


def _overrides(draft: Draft, replica: Replica, live: Members) -> Members:
    """The members of a replica update for all that differs. A replica without an override has this region's."""
    if replica.described is None:
        return {}
    here = draft.wanted.described
    members: Members = {}
    present = live.get("ReplicaTableClassSummary", {}).get("TableClass", "STANDARD")
    is_mentioned = "TableClassSummary" in here | replica.described
    if is_mentioned and class_of(replica.described) != (present if live else class_of(here)):
        members["TableClassOverride"] = class_of(replica.described)
    kind, member = "ProvisionedThroughput", "ReadCapacityUnits"
    if is_on_demand(here):
        kind, member = "OnDemandThroughput", "MaxReadRequestUnits"
    parts = {None: live} | {it["IndexName"]: it for it in live.get("GlobalSecondaryIndexes", ())}
    indexes = []
    for index, part in throughput_parts(replica.described).items():
        units = part.get(kind, {}).get(member)
        shared = throughput_parts(here)[index].get(kind, {}).get(member)
        own = parts.get(index, {}).get(f"{kind}Override", {}).get(member)
        if (
            index in replica.scaled
            or units is None
            or units == (own or _present(draft, index, shared))
        ):
            continue
        if index is None:
            members[f"{kind}Override"] = {member: units}
        else:
            indexes.append({"IndexName": index, f"{kind}Override": {member: units}})
    return members | ({"GlobalSecondaryIndexes": indexes} if indexes else {})


def _present(draft: Draft, index: str | None, wanted: int | None) -> int | None:
    """This region's read throughput after the earlier steps: the wanted one, unless auto scaling moves it."""
    is_scaled = any(
        (place.index, place.side) == (index, "read")
        for place in (*draft.wanted.scaling, *draft.live.scaling)
    )
    part = throughput_parts(draft.table).get(index)
    if not is_scaled or part is None or is_on_demand(draft.wanted.described):
        return wanted
    return int(part["ProvisionedThroughput"]["ReadCapacityUnits"])
