"""`quorate apply` and global tables."""

import pytest

from tests.local.applying.templates import expiry, index, properties, tags, template

HERE, THERE = "us-east-1", "eu-west-1"
ORDERS = {"TableName": "orders"}
INFREQUENT = "STANDARD_INFREQUENT_ACCESS"


@pytest.fixture(scope="module")
def flags():
    return (f"--regions={HERE},{THERE}",)


def global_table(here, there, *indexes, **more):
    """Without `there`, it has no second replica."""
    replicas = [{"Region": HERE, **here}] + [{"Region": THERE, **(there or {})}] * (
        there is not None
    )
    members = properties(*indexes, Replicas=replicas, **more)
    return {"Resources": {"Orders": {"Type": "AWS::DynamoDB::GlobalTable", "Properties": members}}}


def described(db, region):
    db.clock.advance(0)
    return db.regions[region].client().describe_table(**ORDERS)["Table"]


def test_both_regions_agree_on_one_template(db, apply, converge):
    capacity = {"MinCapacity": 2, "MaxCapacity": 9}
    capacity["TargetTrackingScalingPolicyConfiguration"] = {"TargetValue": 70}
    writes = {"WriteProvisionedThroughputSettings": {"WriteCapacityAutoScalingSettings": capacity}}

    def written(reads_here, reads_there):
        here, there = (
            {"ReadProvisionedThroughputSettings": {"ReadCapacityUnits": units}}
            for units in (reads_here, reads_there)
        )
        there |= {"TableClass": INFREQUENT, "DeletionProtectionEnabled": True, "Tags": tags(a="b")}
        more = {"BillingMode": "PROVISIONED", **writes, **expiry("until")}
        return global_table(here, there, index("one", **writes), **more)

    first = apply(written(4, 3), "--yes")
    assert (first.code, "replica of orders lacks its DeletionProtectionEnabled" in first.err) == (
        4,
        True,
    )
    for reads, order in (((4, 3), (HERE, THERE)), ((6, 7), (THERE, HERE)), ((8, 8), (HERE, THERE))):
        for region in order:
            converge(written(*reads), to=db.regions[region])
            db.clock.advance(0)
        for region, units in zip((HERE, THERE), reads, strict=True):
            assert apply(written(*reads), to=db.regions[region]).code == 0
            found = described(db, region)
            for part in (found, *found["GlobalSecondaryIndexes"]):
                assert part["ProvisionedThroughput"]["ReadCapacityUnits"] == units
            assert found["DeletionProtectionEnabled"] == (
                INFREQUENT in str(found.get("TableClassSummary"))
            )
            assert found["DeletionProtectionEnabled"] == (region == THERE)
    assert "Orders: DeletionProtectionEnabled" in apply(written(8, 8)).out


def test_a_replica_goes_only_by_its_name(db, apply, converge):
    converge(global_table({}, {}))
    assert f"--delete orders@{THERE} deletes it" in converge(global_table({}, None), "--prune").out
    assert described(db, THERE)["TableStatus"] == "ACTIVE"
    for written, flag, reason in (
        (global_table({}, {}), f"--delete=orders@{THERE}", "the templates still have it"),
        (global_table({}, {}, key=["id"]), "--replace=orders", f"it has replicas in {THERE}"),
        (global_table({}, {}, MultiRegionConsistency="STRONG"), "--prune", "are EVENTUAL"),
        (template(StreamSpecification={"StreamViewType": "KEYS_ONLY"}), "--prune", "cannot change"),
    ):
        result = apply(written, "--yes", flag)
        assert (result.code, result.sent, reason in result.out + result.err) == (1, [], True), (
            result
        )
    converge(global_table({}, None), f"--delete=orders@{THERE}")
    assert db.regions[THERE].client().list_tables()["TableNames"] == []


def test_replicas_of_the_cdk_and_regions_that_the_cluster_lacks(db, apply, converge):
    def written(region):
        members = {"TableName": {"Ref": "Orders"}, "Region": region}
        return template(
            resources={"Replica": {"Type": "Custom::DynamoDBReplica", "Properties": members}}
        )

    result = apply(written("ap-south-1"), "--yes")
    assert (result.code, "Region ap-south-1 is not supported" in result.err) == (1, True)
    converge(written("ap-south-1"), "--leave-out=replicas")
    converge(written(THERE))
    assert described(db, THERE)["TableStatus"] == "ACTIVE"


def test_each_replica_has_a_key_of_its_region(db, apply, converge):
    arns = [db.regions[it].kms_client().create_key()["KeyMetadata"]["Arn"] for it in (HERE, THERE)]
    here, there = ({"SSESpecification": {"KMSMasterKeyId": arn}} for arn in arns)
    encrypted = {"SSESpecification": {"SSEEnabled": True, "SSEType": "KMS"}}
    assert f"its replica in {THERE} needs one too" in apply(global_table(here, {}, **encrypted)).out
    converge(global_table(here, there, **encrypted))
    assert [described(db, it)["SSEDescription"]["KMSMasterKeyArn"] for it in (HERE, THERE)] == arns
