"""Encrypted backups, replicas and outside key services, against `quorate local`."""
