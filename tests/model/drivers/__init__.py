"""Starts Quorate, in this process or as real processes, and speaks HTTP, gRPC and DAX to it.

These modules import the product, and decide no answer. Read `cluster.py` first.
"""
