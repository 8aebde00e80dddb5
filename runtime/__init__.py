"""What routers, storage nodes and admins are built from, beside the wire protocol in `proto`.

- `process/`: start-up, logs, metrics, gRPC channels, TLS; `settings/`: flags and variables
- `cluster/`: the client that finds a partition's leader, and the catalog in memory
- `access/`: authentication and stored identities; `audit/`: the audit trail
- `http/`: calls to servers outside the cluster
- `objects/`: object stores; `archive/`: the format of archives in them
- `history/`: the table of metrics; `tracing/`: OpenTelemetry spans
- `inspection/`: how every process is asked about itself
- `streams/`: their names and records; `triggers/`: their table and roles; `encryption/`: key services
- `clocks/`: the cluster's time; `cpu_pressure.py`: how near a process is to the end of its CPU
- `jobs/`: the scheduler by which long work gives way to clients
- `bulkheads/`: bounded threads and queues for what lies outside the cluster
- `system.py`: calls that differ between operating systems; `trust.py`: how TLS peers are verified
- `durable.py`: files and folders that survive a power cut; `serial_changes.py`: their order while a loop serves
- `aws_domains.py`: where AWS's services are, in each of its partitions
- `time_bounds.py`: how long a request and a stop may take; `time_slice.py`: how long work may keep the loop

Request rules, storage and consensus are never here. Read `process/platform.py` first.
"""
