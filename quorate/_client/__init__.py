"""The typed client that `quorate.client` exports. It needs only grpcio and protobuf.

What is sent: `steps.py` and `batches.py` decide what is sent and repeated, and wait for nothing themselves.
`values.py` encodes every value. `clients.py` and `watches.py` are what callers hold, with and without asyncio.
`operations.py` is generated.

How it travels: read `transports.py` first. A transport owns all threads and channels of a client, and keeps them in
the pool of `streams.py`. Requests go over `pipelines.py` to the router that `failover.py` chooses, and
`followers.py` reads for watches. `routers.py` has the addresses and signs in. `greenlets.py` is for gevent.
"""
