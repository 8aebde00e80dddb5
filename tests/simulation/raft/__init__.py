"""Groups of replicas on simulated nodes: the real host, log, guard and core of `raft/`, and no storage engine.

Read first: `world.py`, then `checkers.py`. Each rule of `raft/` has a scenario in `directed*.py`, and a row in
`rules.py` or `sync_rules.py`.
"""
