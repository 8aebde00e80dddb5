"""Triggers on real clusters."""
