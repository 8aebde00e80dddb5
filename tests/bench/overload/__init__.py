"""The benchmark of a cluster past its capacity: `python -m tests.bench overload`.

Read `__main__` first: it has the flags and explains the output. `steps` measures and prints. `workloads` makes the
requests, and `clients` sends them. `cluster` starts the servers, and `cpu_limits` slows them. `bystander` is the
quiet table's client and the monitoring. `indexes` compares a table with its indexes.
"""
