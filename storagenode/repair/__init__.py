"""Finding damaged replicas (`scrubbing.py`), and rebuilding them from their leader (`healing.py`).

`damage.py` decides what is damage of a whole disk, and `majorities.py` asks whether the cluster can do without it.
`scrub_pace.py` decides how fast and how often a node scrubs.
`rechecking.py` returns a replica to service whose data turns out to be whole.
`recounting.py` corrects the counters that a split has estimated.
"""
