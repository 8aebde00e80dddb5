"""Directed scenarios on simulated clusters: one situation each, with no faults by chance."""
