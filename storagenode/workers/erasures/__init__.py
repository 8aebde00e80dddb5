"""A storage node's part in `quorate erase`, which `admin.control.erasures` directs.

`pages.py` finds and deletes erased items in the partitions that are led here. `purges.py` rewrites the files that
have held them.
"""
