"""The names and records of streams, as routers and triggers show them. Pure. Read `stream_ids.py` first."""
