"""Scenes in which a copy of a write arrives after its sender has given it up, or after its table is deleted."""
