"""The commands that look at a running cluster, and order changes of its nodes and partitions.

parser.py      their flags; the modules below import gRPC, and are loaded only by the command that runs
status.py      `quorate status`; `process_table.py` has its rows of processes
partitions.py  `quorate partitions`, `top`, `split` and `jobs`
triggers.py    `quorate triggers`
drain.py       `quorate drain`, `undrain` and `decommission`
balancing.py   `quorate balancing`
quotas.py      `quorate quota`
quota_parser.py  its flags
wholeness.py   `quorate wait`
scrub.py       `quorate scrub`
replace_store.py  `quorate replace-store`, with its flags
"""
