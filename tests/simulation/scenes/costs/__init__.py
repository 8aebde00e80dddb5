"""What a cluster does for a request and at rest, counted instead of timed."""
