"""A replica of one partition: the state machine over the log, and the reads and writes of its leader.

Lives here: what happens between a request and its answer on one partition. Never here: a socket, another node, a
file. Read `replica.py` and `log_entries.py` first, then the packages `reads/` and `leading/` (writes).
`shedding.py` has the rules by which both drop work under overload. `job_writes.py` holds back jobs' writes.
"""
