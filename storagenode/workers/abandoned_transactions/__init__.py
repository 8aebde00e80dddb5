"""Ending transactions that their coordinators have left, in the partitions that a node leads.

Lives here: the rounds that find intents and decisions which stand still, and the questions and steps that end them;
how long tokens are remembered. Never here: what a step does (`replicas.leading.transactions`). Read
`resolver.py`; docs/decisions/0009 says why any number of nodes may do this at once.
"""
