"""The client with which processes call servers outside the cluster over HTTP.

`client.py` is its interface: read it first. `pool.py` implements it, with the connections of `connection.py`.
`aws_client.py` signs calls to AWS's services, and sends them through it.
"""
