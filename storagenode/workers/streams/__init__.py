"""How long a partition's feed is kept for streams, and when a shard ends.

Lives here: the rounds that trim feeds and roll shards over, and the backlogs of streaming destinations. Never here:
what a shard is (`feed.feed_state`), the API of streams (the router's). Read `retention.py` first.
"""
