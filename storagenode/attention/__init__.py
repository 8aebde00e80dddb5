"""Tracks which of a node's replicas need attention, so that periodic work skips the idle ones.

Lives here: the notification that a replica has changed, and the agenda that each periodic job builds from
notifications and due times. Never here: what a replica is, or what a job does with it. Read `changes.py`, then
`agenda.py`. `sliced_queue.py` spreads work that is due at once over several turns of the loop.
"""
