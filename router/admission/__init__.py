"""Admission control: what the cluster's machines can take, what a table may use, and memory for answers.

Read `flows.py` first for overload, `stream_reads.py` for its part in streams, and `throughput.py` for the limits
of tables. `full_tables.py` refuses writes at a quota of bytes.
"""
