"""DAX: a cache in each router, behind the protocol of AWS's DAX clients. Only routers with `--dax-ports` import it.

A `connection` of the `server` turns each request into a `call`, which `reads` and `writes` translate to
DynamoDB's operations. The router's `node` has the `cache` and the `attribute_lists`; `peers` keeps the caches of
several routers in step, and shares their `suspect_keys`, those of writes without an answer.

A request passes the dispatcher as its caller, so checks, permissions, throughput and the audit trail exist once.
"""
