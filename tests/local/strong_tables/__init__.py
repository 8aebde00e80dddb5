"""Strong tables on `quorate local` with three regions."""
