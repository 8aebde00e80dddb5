"""What the operations on DynamoDB Streams share.

Read `stream_access.py` first. `follow.py` is the gRPC call, and `positions.py` decides what it reads.
Names and records are in `runtime.streams`. Storage nodes record and keep the changes, in their `feed`.
"""
