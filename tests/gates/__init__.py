"""The two gates: `.ci/run` for every change, and `.ci/release` for all the rest.

selection.py  gives each test to one part of a gate; read it first
parts.py      the parts of `.ci/release`, and those of the optional campaign
plugin.py     pytest's options for both gates

__main__.py   the command behind `.ci/release`
inputs.py     which files can change a test's result
tree.py       the digest of those files, and of what is installed
record.py     the results under each digest
running.py    runs a part, and adds to the record

areas.py      which parts a change of which files needs
changed.py    the command behind `.ci/changed`

Both commands start before anything is installed, so only `plugin.py` may import more than the standard library.
"""
