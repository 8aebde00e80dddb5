"""How a command finds and reaches an admin process.

flags.py       `--data-dir`, `--admin` and the flags for key and certificate, and their precedence
connection.py  the address, the key that signs, and the channel
"""
