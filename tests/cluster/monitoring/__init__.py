"""Metrics, advice, traces and the console's relay on real clusters."""
