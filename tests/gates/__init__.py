"""The two gates: `.ci/run` for every change, and `.ci/release` for all the rest.

selection.py  gives each test to one part of a gate; read it first
plugin.py     pytest's option `--part`
parts.py      the parts of `.ci/release`, with their commands
results.py    which parts have passed on which commit
__main__.py   the command behind `.ci/release`
areas.py      which parts a change of which files needs
changed.py    the command behind `.ci/changed`

Both commands run before anything is installed, so only `plugin.py` may import more than the standard library.
"""
