"""Tests of what lets periodic work pass by idle replicas. They count looks; none measures time."""
