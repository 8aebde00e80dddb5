"""Whole clusters with encryption, while keys rotate, change and are disabled. Read `play.py` first."""
