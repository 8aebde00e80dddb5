"""Benchmarks, which compare figures of one run and are not tests: `python -m tests.bench --help`.

`__main__` lists the programs and their suites. A new measurement is a row in `features/rows.py`. No program imports
another. They share these:

frame.py           a cluster, a table, the meters of CPU and memory, and the output
systems.py         Quorate and its peers, as things to start and fill
wrk/, baselines/   load from wrk; the client of etcd, and a server with a fixed reply
request_cost.py    the CPU of a request, without wrk
raw_connection.py  a connection that throws large answers away
"""
