"""`quorate copy --follow`: loads a table, then applies its stream to the copy until the switch.

options.py    what the user can ask, and the intervals
failures.py   the reasons for which a follower stops
state.py      what is stored at the target, and how other commands read it and ask for a drain
"""
