"""Bugs of strong tables that the runs must find."""

MUTATIONS = {}
