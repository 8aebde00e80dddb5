"""Encryption at rest on real processes and files."""
