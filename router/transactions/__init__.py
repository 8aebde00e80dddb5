"""Transactions as a router coordinates them: all or nothing over any partitions of any tables.

Lives here: the coordinator of writes, the two rounds of transactional reads, what the operations on transactions
share. Never here: a condition's evaluation, what a partition remembers (storage nodes). Read
`proto/wire/transaction_messages.py` first, then `write_coordinator.py` and `read_coordinator.py`;
docs/decisions/0009 says why it is right, `token_lookup.py` how tokens are found,
and `identities.py` what a repeat is.
"""
