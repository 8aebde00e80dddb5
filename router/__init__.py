"""The request router: speaks HTTP and gRPC to clients, owns no data.

Lives here: validation, routing, writes and batches. Never here: durable state.

    transports/     the HTTP, gRPC and DAX servers
    access/         authentication and authorisation
    audit/          events for the audit trail
    admission/      consumed capacity, throttling, and memory for answers
    operations/     one file for each operation of DynamoDB
    items/          what the operations on items share: the write path, batches, projections
    paging/         Query and Scan
    statements/     PartiQL
    transactions/   the coordination of transactions
    streams/        reading DynamoDB Streams
    tables/         looking up tables and changing their rows
    routing/        which partition owns a key
    regions/        calls from and to other regions
    services/       the other APIs: IAM, STS, KMS, Lambda, DAX, auto scaling, CloudWatch, the console
    measuring/      metrics and hot keys for the history
    tracing/        the spans of traced requests
    slow_requests/  the log of slow requests

Read `composition.py` first, then `dispatch.py`, `call.py` and `context.py`.
"""
