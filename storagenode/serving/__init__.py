"""A storage node's request handlers: for links (`requests.py`), and for gRPC (`control_service.py`).

`backlog.py` limits clients' requests to a slice of each turn of the loop.
`clients.py` notices clients, so that jobs give way to them.
`inspections.py` takes questions about this node, and relays those about routers and admins.
"""
