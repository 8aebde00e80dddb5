"""What a partition keeps of transactions that span partitions: intents, decisions, tokens.

Lives here: that state, its changes as log entries carry them, and how each replica makes them. Never here: how a
leader decides on a step (`replicas.leading.transactions`), who sends steps (routers, and
`workers.abandoned_transactions`). Read `transaction_state.py`; docs/decisions/0009 says how it all works together.
"""
