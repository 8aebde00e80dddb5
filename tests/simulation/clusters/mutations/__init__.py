"""Rules of the product, removed one at a time to prove that the simulation detects each removal.

`all_rules` has all of them by name, and `harms` what each must cause.
"""
