"""The commands about keys and access: `auth`, `audit`, `certs` and `encryption`. Parsers import nothing slow."""
