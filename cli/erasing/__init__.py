"""`quorate erase`: has the cluster erase partition keys, waits for it, and prints what still holds the data.

`parser.py` has the flags, and `running.py` runs the command. The admins do the work (`admin.control.erasures`).
"""
