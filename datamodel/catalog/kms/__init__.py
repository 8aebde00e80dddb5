"""AWS KMS for symmetric keys, without I/O or cryptography. Read `rows`, then `directory` and `policies`."""
