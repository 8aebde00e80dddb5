"""Object stores, which hold archives, exports and imports outside the cluster's own disks.

`store.py` has the interface; read it first. It is implemented on a directory, in memory and on S3. Callers decide
what the objects mean. `markers.py` tells a store from an empty mount point.
"""
