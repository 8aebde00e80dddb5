"""The writing half of a partition's leader: what becomes of a write between its arrival and its log entry.

Lives here: the leader's view of everything that was proposed and is not applied yet. All of it belongs to one
`Leadership` and goes with it. Never here: what every replica does with an entry (`storagenode.replicas`). Read
`leadership.py` first, then `draft.py`. The rules of each kind of write are in `storagenode.replicas.write_kinds`.
"""
