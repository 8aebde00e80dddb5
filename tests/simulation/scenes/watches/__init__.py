"""Watches on simulated clusters. `stage.py` has the table and the clients."""
