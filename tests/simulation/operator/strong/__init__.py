"""The runs in which the operator has three regions, a stretch cluster, and a table that becomes strong.

Read `play.py` first: it has the order of a run and what must hold. `steps.py` has what the operator does, and
`clusters.py` how the operator reaches one cluster.
"""
