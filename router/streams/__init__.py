"""What the operations on DynamoDB Streams share.

Read `stream_access.py` first. `follow.py` is the gRPC call, and `positions.py` decides what it reads.
All calls read through `shared_reader.py`, which keeps recent pages in `page_cache.py`.
Names and records are in `runtime.streams`. Storage nodes record and keep the changes, in their `feed`.
"""
