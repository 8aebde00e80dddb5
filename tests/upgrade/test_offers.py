"""Today's code offers all that the recorded commits did."""

import re
import sys

import pytest

from tests.upgrade.offers import OFFERED, declared, served, served_locally

KINDS = ("flag", "variable", "grpc", "python", "route", "operation", "metric")
WITHDRAWN_VARIABLES = {
    "apply": "ADOPT DELETE LEAVE_OUT PRUNE REPLACE YES",
    "auth reset-root-key": "MASTER_KEY_LOST",
    "backups": "DELETE",
    "bench": "YES",
    "compare": "REPAIR",
    "copy": "FORGET INTO_EXISTING NO_COUNT",
    "history": "PUT_BACK",
    "items delete": "ALL_ITEMS YES",
    "items forget": "YES",
    "items update": "ALL_ITEMS YES",
    "recover": "LOST WITHOUT_REGION YES",
    "regions add": "UNCHECKED",
    "regions remove": "FORCE",
    "restore": "ACCEPT_LOSS KMS_KEY WITHOUT_KEYS",
    "rewind": "RESTART YES",
    "seed": "IF_EXISTS",
    "storagenode": "NO_FSYNC",
    "up": "NO_FSYNC",
    "local": "NO_FSYNC",
    "switch": "ONE_WAY WRITERS_STOPPED",
}
"""By command, the variables of flags that agree to a loss. A command refuses to run with one."""
WITHDRAWN = {
    f"variable quorate {command} QUORATE_{name}"
    for command, names in WITHDRAWN_VARIABLES.items()
    for name in names.split()
}
OF_0_X_REGIONS = re.compile(
    r"grpc \S+\.(Passed|ShareTableRe|Replication/(Passed|ShareTable)|BeatRequest\.horizon_us)"
)
"""What only regions of releases 0.x said to one another."""
OF_OLD_FORMATS = re.compile(
    r".*(--data-format-max|--no-shared-groups|QUORATE_DATA_FORMAT_MAX|QUORATE_NO_SHARED_GROUPS"
    r"|DescribeTableResponse\.why_nodes_are_old|FetchSnapshotRequest\.crc32)\b"
)
"""What held a storage node at a format of releases 0.x, or spoke with one."""
OF_PLAIN_ENTRIES = re.compile(r"grpc \S+\.EntryDigests(Request\.attributes|Chunk\.takes_ranges) ")
"""What storage nodes said to one another while an index entry's key held its item's key."""
READ_BY_1_0_0RC1 = re.compile(
    r"grpc \S+\.(SurveyChunk\.lists_clients|ApplyRequest\.departed_ms|FetchSnapshotRequest\.compares"
    r"|ExchangeResponse\.horizon_us) "
)
"""What processes said to one another, and only those of 1.0.0rc1 read."""
READ_BY_1_0_0RC2 = re.compile(
    r"grpc \S+\.(PastTable\.dates_by_stamps|EntryDigestsChunk\.names_items"
    r"|DescribeTableResponse\.takes_secrets) "
)
"""What was always set, since processes and commands of 1.0.0rc2 tested it."""
OF_KEY_PERMISSIONS = re.compile(r".* (--key-permissions|QUORATE_KEY_PERMISSIONS)\b")
"""What let a cluster serve callers that lack `kms:Decrypt` on a table's key."""
OF_CONVERT_KEYS = re.compile(
    r"flag quorate encryption (--allow-scans|--cancel|<action>=convert-keys)$"
    r"|grpc \S+(ConvertKeys|PlainKeys\.|\.(lists_)?plain_keys |DescribeEncryptionRequest\.is_current )"
)
"""`quorate encryption convert-keys`, and what it asked an admin. Storage nodes hide plain keys by themselves."""


@pytest.fixture(scope="module")
def today(cluster):
    return declared(sys.executable) | served(cluster) | served_locally()


@pytest.mark.parametrize("kind", KINDS)
def test_what_was_offered_is_still_there(today, kind):
    lines = {line for path in OFFERED.glob("*.txt") for line in path.read_text().splitlines()}
    recorded = {line for line in lines if line.startswith(f"{kind} ")} - WITHDRAWN
    recorded -= set(filter(OF_0_X_REGIONS.match, recorded))
    recorded -= set(filter(OF_OLD_FORMATS.match, recorded))
    recorded -= set(filter(OF_PLAIN_ENTRIES.match, recorded))
    recorded -= set(filter(READ_BY_1_0_0RC1.match, recorded))
    recorded -= set(filter(READ_BY_1_0_0RC2.match, recorded))
    recorded -= set(filter(OF_KEY_PERMISSIONS.match, recorded))
    recorded -= set(filter(OF_CONVERT_KEYS.match, recorded))
    assert recorded
    assert not recorded - today, "gone:\n" + "\n".join(sorted(recorded - today))
