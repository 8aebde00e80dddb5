"""Readers of a stream that find shards only by their lineage, while partitions split in every way."""
