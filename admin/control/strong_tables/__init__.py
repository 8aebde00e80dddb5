"""An admin's part in strong tables. `catalog.stretch` explains their rows: read it first.

founding.py    in the stretch cluster: stores its regions
copies.py      in the stretch cluster: begins a quarantine when it starts as a copy
replacing.py   in the stretch cluster: gives a region's place to another
state.py       in both: what `quorate status`, `doctor`, the console and the alerts show
members.py     in a region: keeps its replica rows in step with the stretch cluster
streams.py     in a region: has the stretch cluster record its streams
sizes.py       in a region: asks the stretch cluster for sizes, for CloudWatch and advice
conversion/    in a region: the jobs that make a table strong, and regional again
composition.py  puts them together
"""
