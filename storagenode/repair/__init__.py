"""Finding damaged replicas (`scrubbing.py`), and rebuilding them from their leader (`healing.py`).

`rechecking.py` returns a replica to service whose data turns out to be whole.
`recounting.py` corrects the counters that a split has estimated.
"""
