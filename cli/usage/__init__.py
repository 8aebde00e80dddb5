"""`quorate usage`: `parser.py` has its flags, and `running.py` asks an admin and prints the sums."""
