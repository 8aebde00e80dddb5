"""Operations of DynamoDB Streams and of streaming destinations, one file each.

Never here: where a partition's changes come from (`storagenode.workers.streams`), how shards are found
(`router.streams`). Read `get_records.py` first.
"""
