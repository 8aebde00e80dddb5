"""Tests below the level of a cluster that start a process, need a tool, or play many parts together for seconds.

The folders mirror those of `tests/unit`, whose fakes they use.
"""
