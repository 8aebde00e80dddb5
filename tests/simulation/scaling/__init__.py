"""Clusters of twelve storage nodes, of which some join and leave while clients work and faults happen.

Read `play.py` first. `turnover.py` adds and removes nodes, `placement.py` checks where replicas are and how many
move, and `mutations.py` has the planted bugs.
"""
