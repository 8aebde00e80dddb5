"""AWS KMS for symmetric keys. Read `service`, then `calls`; the other files hold operations."""
