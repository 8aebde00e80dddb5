"""AWS KMS for symmetric keys, without I/O or cryptography. Read `directory.py` first, then `policies.py`."""
