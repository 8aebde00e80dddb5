"""Triggers in a simulated cluster. Read `play.py` first."""
