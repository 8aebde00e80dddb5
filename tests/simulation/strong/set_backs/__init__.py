"""The simulator `strong-set-backs`: the catalogs of a strong table go back in time. Read `play.py` first.

play.py       one run, and what its operator does
client.py     what clients have asked for and were told, and the checks that rest on that alone
scenes.py     directed scripts that find the planted bugs
mutations.py  the planted bugs
"""
