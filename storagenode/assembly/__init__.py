"""The parts that `composition.py` puts together into a storage node.

Lives here: options, the disk, the reaction to failures, the core that features build on, and one class per feature.
Never here: what the features do. Read first: `core.py`, then `features.py`.
"""
