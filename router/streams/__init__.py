"""What the operations on DynamoDB Streams share. Read `stream_access.py` first; `follow.py` is the gRPC call.

Names and records are in `runtime.streams`. Storage nodes record and keep the changes, in their `feed`.
"""
