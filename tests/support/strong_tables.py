"""Three regions, and how a test makes a table strong in them."""

from contextlib import suppress

from tests.support.waiting import wait_until

REGIONS = HERE, THERE, THIRD = "us-east-1", "us-east-2", "us-west-2"
REGIONS_FLAG = f"--regions={','.join(REGIONS)}"
ACTIVE_S = 90


def strong_request(name, *, witness=False, source=HERE):
    """The UpdateTable that makes a table strong. With `witness`, the last of the other regions gets no replica."""
    others = [{"Create": {"RegionName": region}} for region in REGIONS if region != source]
    request = {"TableName": name, "MultiRegionConsistency": "STRONG"}
    if witness:
        request["GlobalTableWitnessUpdates"] = [others.pop()]
    return request | {"ReplicaUpdates": others}


def replica_regions(request, source=HERE):
    """The regions that have a replica after a `strong_request`, its source region first."""
    return [source, *(each["Create"]["RegionName"] for each in request["ReplicaUpdates"])]


def is_strong(table):
    """Whether a description shows a strong table of which every member is active."""
    states = [
        table["TableStatus"],
        *(each["ReplicaStatus"] for each in table.get("Replicas", ())),
        *(each["WitnessStatus"] for each in table.get("GlobalTableWitnesses", ())),
    ]
    return table.get("MultiRegionConsistency") == "STRONG" and set(states) == {"ACTIVE"}


def make_strong(clients, name, *, witness=False, source=HERE):
    """Make an active table strong, and wait until each replica says so. `clients` are boto3's, by region."""
    request = strong_request(name, witness=witness, source=source)

    def is_accepted():  # not while other regions still hold an earlier strong table of this name
        with suppress(clients[source].exceptions.ResourceInUseException):
            return clients[source].update_table(**request)

    wait_until(is_accepted, ACTIVE_S, f"{name} is not in use")
    for region in replica_regions(request, source):
        wait_until(
            lambda at=clients[region]: is_strong(at.describe_table(TableName=name)["Table"]),
            ACTIVE_S,
            f"{name} is strong in {region}",
        )
