"""A simulated cluster whose table is archived under faults, and restored to random moments.

Read `play.py` first. `truth.py` has the model, `mutations.py` the bugs that are put in on purpose,
and `scenes.py` finds the rare ones. `past.py` adds the calls that read a table's past, and `moments.py` holds
long jobs to the time of their call.
"""
