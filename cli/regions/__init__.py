"""`quorate regions`: `parser.py` has its subcommands and flags, and `running.py` runs them."""
