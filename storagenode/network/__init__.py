"""The links that a storage node opens: to its peers, for a client that it forwards, and as a client itself.

Read `peers.py` first. `version_gate.py` keeps out the processes that are too old for the cluster version.
`peers_file.py` keeps the peers for the next run. What arrives from others is handled in `storagenode.serving`.
"""
