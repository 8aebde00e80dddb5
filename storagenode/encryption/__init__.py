"""Encryption of a storage node's disk. Replicas and their workers see plain records only.

Read `cipher.py` first, then `engine.py`; `disk_keys.py` keeps the keys, and `conversion.py` rewrites old data.
`key_hiding.py` has the engine hide its old keys.
`inventory.py` says what is encrypted and what is not.
docs/decisions/0022 has the reasons.
"""
