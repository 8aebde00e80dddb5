"""A sequence number names one record, however many records a recovery has lost."""

import pytest

from tests.simulation.clusters.copies import call
from tests.simulation.triggers.scenes import FILLER_RECORDS, KEYS, TABLE, staged_scene


def numbered(scene) -> dict[int, int]:
    """Return the sequence number of each record in the stream, by the value that was written."""
    cluster, found = scene.cluster, {}
    arn = call(cluster, "DescribeTable", TableName=TABLE)["Table"]["LatestStreamArn"]
    for shard in call(cluster, "DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"]:
        bounds = shard["SequenceNumberRange"]
        first = bounds["StartingSequenceNumber"]
        start = {"ShardIteratorType": "AT_SEQUENCE_NUMBER", "SequenceNumber": first}
        iterator = call(
            cluster, "GetShardIterator", StreamArn=arn, ShardId=shard["ShardId"], **start
        )
        for record in call(cluster, "GetRecords", **iterator)["Records"]:
            number = int(record["dynamodb"]["SequenceNumber"])
            assert int(first) <= number <= int(bounds.get("EndingSequenceNumber", number))
            found[int(record["dynamodb"]["NewImage"]["n"]["N"])] = number
    return found


@pytest.mark.parametrize("lost", [FILLER_RECORDS, FILLER_RECORDS + 1])
def test_records_after_a_recovery_have_higher_numbers_than_the_lost_ones(tmp_path, lost):
    with staged_scene(tmp_path) as scene:
        scene.cluster.nodes[0].end(machine=False)
        scene.check_delivery(scene.write(KEYS[:lost]))
        before = numbered(scene)
        scene.recover()
        changes = scene.write()
        scene.wait(4.0)  # the shard rolls over
        changes += scene.write()
        scene.check_delivery(changes)
        after = numbered(scene)

        assert len(before.items() - after.items()) == lost
        assert min(after[value] for _, value in changes) > max(before.values())
        assert scene.target.sequence_numbers == before | after
