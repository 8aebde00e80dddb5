"""Load for etcd over its gRPC: `calls.py` makes the requests, and `connection.py` sends them."""
