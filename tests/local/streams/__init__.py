"""Consumers of streams over splits, rollovers and trimming."""
