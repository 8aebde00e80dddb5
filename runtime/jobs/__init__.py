"""The scheduler by which a process's long work gives way to clients. docs/decisions/0030 has the reasons.

`pacing.py` decides, and is pure. `scheduler.py` keeps the queue and the timers. What a job does is never here.
"""
