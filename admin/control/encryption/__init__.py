"""The control plane of encryption at rest. Read `reconciler.py` first: it drives the other parts.

`account/` finds out which keys are still needed, and by what.
"""
