"""Quotas on the database of `quorate local`."""
