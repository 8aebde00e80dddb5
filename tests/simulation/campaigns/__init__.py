"""Campaigns: new seeds of every simulator for a given time, with proof that each fault and probe was reached.

campaign.py   shares the time among the simulators, and gives the verdict
effects.py    counts what faults have done
probes.py     counts the rare branches that the product has taken
limits.py     the time limits and thresholds that a seed draws
"""
