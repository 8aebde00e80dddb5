"""The edge: HTTP/1.1 and gRPC connections, heads, bodies and how answers are rendered.

Lives here: bytes of clients. Never here: what an operation means, a storage node. Read `http_server.py` first, then
`http_connection.py` and `grpc_server.py`, whose methods are in `grpc_calls/`.
`origin_check.py` refuses foreign web pages.
`listeners.py` accepts connections, and `shedding.py` has the refusals for overload that all transports share.
`dax/` serves DAX's clients, and holds their caches. `translating.py` keeps large messages off the loop.
"""
