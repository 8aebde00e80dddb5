"""Tests of snapshots and their transfer."""
