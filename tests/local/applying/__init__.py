"""`quorate apply` against `quorate local`."""
