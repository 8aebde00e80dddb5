"""Sends a scenario's steps to a cluster, and compares each answer with the model's. Read `runs.py` first."""
