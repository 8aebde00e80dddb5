"""The seeds with which tests find planted bugs. `recorded.py` reads and renews `seeds.json`."""
