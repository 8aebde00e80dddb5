"""A cluster with all features on at once, and an operator who does at random what the manual allows.

Read `play.py` first: it has the order of a run and what must hold. `steps.py` has what the operator does, and
`drills.py` how each promise of the product is put to the test. `strong/` has the runs with a strong table.
"""
