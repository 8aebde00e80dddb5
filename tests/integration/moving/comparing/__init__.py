"""`quorate compare` in this process: its pure parts, and whole comparisons between two awkward sources."""
