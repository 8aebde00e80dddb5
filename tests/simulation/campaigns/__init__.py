"""Campaigns: new seeds of every simulator for a given time, with proof that each fault and rare branch was reached."""
