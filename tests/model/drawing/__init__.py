"""Draws a scenario from a seed. Read `scenarios.py` first.

Names and values come from small pools, so that keys collide and conditions hold about as often as they fail.
"""
