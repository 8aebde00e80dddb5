"""The two gates: `.ci/run` for every change, and `.ci/release` for all the rest.

selection.py  the pytest plugin that gives each test to one part of a gate; read it first
parts.py      the parts of `.ci/release`, with their commands
results.py    which parts have passed on which commit
__main__.py   the command behind `.ci/release`
"""
