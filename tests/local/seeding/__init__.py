"""`quorate seed` and `quorate local --seed`."""
