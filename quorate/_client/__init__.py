"""The typed client that `quorate.client` exports. It needs only grpcio and protobuf.

`steps.py` decides what is sent and repeated, and waits for nothing itself. `clients.py` runs those steps with and
without asyncio, over the stream of `pipelines.py`. `operations.py` is generated.
"""
