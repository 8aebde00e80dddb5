"""The latency of small requests, quiet and beside jobs: `python -m tests.bench latency`.

__main__.py  the method, the rows and the flags; read it first
jobs.py      what runs beside the clients, how it is seen to run, and its check
clients.py   the load generator's process, and the requests that it sends
rounds.py    takes the rounds of a row
turns.py     reads what the servers record of their event loops
injected/    the recorder, which the servers of any commit load from outside
report.py    figures and tables
"""
