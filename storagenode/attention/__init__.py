"""Which of a node's replicas need a look, so that periodic work passes by those that are idle.

Lives here: the note that a replica has changed, and the agenda that each periodic job makes of such notes and of
times. Never here: what a replica is, or what a job does with it. Read `changes.py`, then `agenda.py`.
"""
