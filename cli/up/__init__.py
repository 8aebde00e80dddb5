"""A cluster of real processes on this machine: what `quorate up` starts, watches and describes.

This package manages the processes, their ports, their output and the file that describes them. Read `supervisor.py`
first, then `local_cluster.py`. `local_regions.py` runs several regions, and `stretch.py` their stretch cluster.
`data_folder.py`, `keys.py`, `key_checks.py` and `certificates.py` keep its data private and restorable.
"""
