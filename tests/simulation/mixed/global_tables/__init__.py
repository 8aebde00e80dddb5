"""The mixed runs of one global table in two or three regions. Read `play.py` first.

play.py           one run, and what must hold when the regions are at rest
installation.py   the regions, their links, clocks and disks
events.py         what clients and operators do to the replicas, and what goes wrong
application.py    the clients and the trigger of one region
answers.py        holds what clients read to what they were told before
rewinds.py        holds the writes of `quorate rewind` to the same
history.py        what each region's table has held, and the rules for its items
lifecycle.py      the rules by which a table may appear, open, leave and vanish
claims.py         holds proofs and "up to date" to that history
mutations.py      planted bugs
"""
