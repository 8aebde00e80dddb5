"""Rows of each kind that has a `Layout`. `frozen_rows.txt` has what is stored for each, under the same name.

A sample never changes. For a new field, add a sample, and the line that the failing test prints.
"""

from dataclasses import replace

from catalog.access_rows import KeyringRow
from catalog.insight_rows import THROTTLED_KEYS, InsightRow
from catalog.regions import Replication, SharedSetting, TableReplica
from catalog.resource_policies.rows import ResourcePolicyRow
from catalog.rows import JobRow, NodeRow, PartitionRow, ReplicaRow, SettingRow, StreamRow
from catalog.stretch import Destination, Member, Quarantine, Recording, StrongTable
from catalog.tables.encryption import Encryption, KeyName
from catalog.tables.lineage import Ancestor, Lineage, Past
from catalog.tables.table_descriptions import StreamSetting, TableDescription, TimeToLive
from datamodel.items.erased_keys import ErasedKeys, ErasureRule
from datamodel.items.global_indexes import GlobalIndex
from datamodel.items.key_encoding import KeySchema
from datamodel.items.local_indexes import LocalIndex
from datamodel.items.vectors import VectorSpec

KEYS = KeySchema(partition_name="pk", partition_type="S")
SECRET_KEYS = replace(KEYS, sort_name="sk", sort_type="N", secret=bytes(range(16)))

LOCAL = LocalIndex(name="local", sort_name="at", sort_type="B", projection="ALL")
INDEX = GlobalIndex(name="global", number=2, partition_keys=(("by", "S"),))
FULL_INDEX = replace(
    INDEX,
    sort_keys=(("first", "N"), ("second", "B")),
    projection="INCLUDE",
    non_key_attributes=("y", "x"),
    status="ACTIVE",
    is_added=True,
    is_backfilling=True,
    read_units=31,
    write_units=32,
    increased_ms=33,
    decreased_ms=34,
    decreases=35,
    max_read_units=36,
    max_write_units=0,
    warm_read_units=38,
    warm_write_units=39,
    is_warm_asked=True,
)
VECTOR = VectorSpec(attribute="embedding", dimensions=3, distance="COSINE")

REPLICATION = Replication(global_id="g-1", region="north", replicas=())
FULL_REPLICATION = replace(
    REPLICATION,
    replicas=(
        TableReplica(region="east", status="ACTIVE"),
        TableReplica(region="west", status="DELETING", is_gone=True),
    ),
    settings=(SharedSetting(name="ttl", value='"at"', changed_ms=41, region="east"),),
    legacy_ms=42,
    is_leaving=True,
    awaits_copy=True,
    withheld=(("e-1", 43), ("e-2", 44)),
)

MEMBER = Member(region="east", status="ACTIVE")
FULL_MEMBER = replace(
    MEMBER,
    is_witness=True,
    has_row=True,
    table_uuid="u-east",
    streams=("s-1",),
    is_protected=True,
    protection_version=51,
    stream=Recording(label="s-2", is_on=True, view="KEYS_ONLY"),
    feed=Recording(label="f-1", is_on=False),
    destinations=(
        Destination(
            id="d-1",
            arn="arn:d",
            precision="MICROSECOND",
            is_enabled=True,
            generation=52,
            modified_ms=53,
        ),
    ),
)
STRONG = StrongTable(global_id="g-2", members=(MEMBER,), phase="STRONG")

PAST = Past(uuid="u-past", record_key=b"\x01\xff")
LINEAGE = Lineage(
    former=(PAST,),
    ancestors=(Ancestor(name="older", store_prefix="p/", pasts=(PAST,), restored_us=61),),
    inherited=(replace(PAST, until_us=62, is_ancestor=True, cluster="c-1"),),
    inherited_ids=(("u-inherited", 63),),
)
RULE = ErasureRule(
    keys=ErasedKeys(key_type="S", salt=b"salt", digests=((2, b"\xfe"),)), asked_us=71
)
FULL_RULE = replace(
    RULE,
    keys=replace(RULE.keys, places=b"places"),
    cuts=((72, 73),),
    is_exact=True,
    escaped_us=74,
    set_back=((b"a", b"b"),),
    further_cut_us=75,
)

TABLE = TableDescription(
    name="orders",
    table_id=300,
    uuid="u-1",
    status="ACTIVE",
    key_schema=KEYS,
    attribute_definitions=(("pk", "S"),),
    billing_mode="PROVISIONED",
    created_ms=1_700_000_000_123,
)
FULL_TABLE = replace(
    TABLE,
    key_schema=SECRET_KEYS,
    read_units=2,
    write_units=3,
    on_demand_since_ms=4,
    increased_ms=5,
    decreased_ms=6,
    decreases=7,
    tags=(("a", "é"), ("b", "")),
    table_class="STANDARD",
    table_class_ms=8,
    deletion_protection=True,
    max_read_units=9,
    max_write_units=0,
    warm_read_units=11,
    warm_write_units=12,
    version=13,
    local_indexes=(LOCAL, replace(LOCAL, projection="INCLUDE", non_key_attributes=("y", "x"))),
    global_indexes=(INDEX, replace(FULL_INDEX, vector=VECTOR._replace(filters=(("in", "S"),)))),
    next_index_number=14,
    stream=StreamSetting(label="s-3", view="NEW_IMAGE"),
    last_stream_label="s-4",
    time_to_live=TimeToLive(attribute="until", is_enabled=True, is_changing=False, changed_ms=15),
    rules_version=16,
    switches_ms=(17, 18),
    replication=FULL_REPLICATION,
    archive="window",
    is_loading=True,
    encryption=Encryption(
        key=KeyName(arn="arn:k", service="outside", is_managed=True),
        is_updating=True,
        refusal="disabled",
        inaccessible_ms=19,
    ),
    feed_label="f-2",
    strong=replace(
        STRONG, members=(FULL_MEMBER,), home="east", region="north", throughput_version=20
    ),
    is_fenced=True,
    quarantine=Quarantine(unconfirmed=("west",), needs_copy=True),
    is_opened=True,
    former_global_ids=("g-3",),
    converted_ms=21,
    deleted_ms=22,
    converts_to=23,
    converted_from=24,
    keys_converted_ms=25,
    former_uuid="u-2",
    kept_uuid="u-3",
    may_have_old_scans=True,
    is_warm_asked=True,
    erasing=(RULE, FULL_RULE),
    lineage=LINEAGE,
    protection_version=26,
    recovery_version=27,
)

NODE = NodeRow(node_id="n1.disk", name="n1", az="az1", address="h:1")
JOB = JobRow(
    job_id="j-1", kind="create_table", step="place", table_name="orders", table_id=300, created_ms=2
)
SETTING = SettingRow(name="lease", values={})
PARTITION = PartitionRow(
    group=17,
    table_id=300,
    start=b"",
    end=b"\x00\xff",
    epoch=3,
    replicas=(ReplicaRow(replica_id=4, node_id="n2"), ReplicaRow(replica_id=1, node_id="n1")),
)
STREAM = StreamRow(
    table_id=300,
    label="s-1",
    table_name="orders",
    view="OLD_IMAGE",
    key_schema=KEYS,
    status="ENABLED",
    created_ms=2,
)
KEYRING = KeyringRow(master_key_id="m-1", wrapped=b"\x00\xfb\xff")
INSIGHT = InsightRow(
    table_id=300, index=2, table_name="orders", index_name="global", has_sort_key=True
)
POLICY = ResourcePolicyRow(table_id=300, table_name="orders")

SAMPLES = {
    "table": TABLE,
    "table-full": FULL_TABLE,
    "table-with-plain-parts": replace(
        TABLE,
        global_indexes=(FULL_INDEX,),
        replication=REPLICATION,
        encryption=Encryption(key=KeyName(arn="arn:k")),
        quarantine=Quarantine(),
    ),
    "table-legacy": replace(TABLE, replication=replace(REPLICATION, legacy_ms=2)),
    # Each of these needs a higher format for one reason.
    "table-vector": replace(TABLE, global_indexes=(replace(INDEX, vector=VECTOR),), archive="w"),
    "table-strong": replace(TABLE, strong=STRONG, is_opened=True, kept_uuid="u-3"),
    "table-fenced": replace(TABLE, is_fenced=True),
    "table-once-strong": replace(TABLE, former_global_ids=("g-3",)),
    "table-secret": replace(TABLE, key_schema=SECRET_KEYS, erasing=(RULE,), protection_version=2),
    "table-converted": replace(TABLE, converts_to=301),
    "node": NODE,
    "node-full": replace(
        NODE,
        grpc="h:2",
        metrics="h:3",
        started_ms=4,
        version=5,
        can_archive=True,
        host="machine",
        encrypts=True,
        can_repair=True,
        keeps_deletions=True,
    ),
    "job": JOB,
    "job-full": replace(JOB, args={"text": "7", "count": 7}, version=3),
    "setting": SETTING,
    "setting-full": replace(SETTING, values={"until": -1, "holder": ""}, version=2),
    "partition": PARTITION,
    "partition-full": replace(
        PARTITION, version=2, parents=(9, 8), first_rules=b"\xff", created_ms=5
    ),
    "partition-with-rules": replace(PARTITION, first_rules=b"rules"),
    "stream": STREAM,
    "stream-full": replace(
        STREAM,
        key_schema=SECRET_KEYS,
        disabled_ms=3,
        version=4,
        tags=(("a", "1"), ("b", "")),
        stretch_label="s-2",
        stretch_table_id=5,
        successor="s-3",
        successor_table_id=6,
        former_table_id=7,
        first_recoveries=8,
    ),
    "stream-remote": replace(STREAM, stretch_label="s-2"),
    "stream-secret": replace(STREAM, key_schema=SECRET_KEYS, former_table_id=7),
    "keyring": KEYRING,
    "keyring-full": replace(
        KEYRING,
        oldest=2,
        active=3,
        newest=4,
        activated_at_ms=5,
        ends_sessions=True,
        waits_for="router",
        version=6,
    ),
    "insight": INSIGHT,
    "insight-full": replace(INSIGHT, mode=THROTTLED_KEYS, enabled_ms=3, updated_ms=4, version=5),
    "policy": POLICY,
    "policy-full": replace(
        POLICY,
        stream_label="s#1",
        document="{}",
        bindings=(("arn:a", "A"), ("arn:b", "B")),
        revision=2,
        version=3,
    ),
}
