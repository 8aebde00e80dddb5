"""Tests of the encryption of a storage node's disk."""
