"""How a command finds its key, and how it finds and reaches an admin process.

flags.py        `--data-dir`, `--admin` and the flags for key and certificate, and their precedence
connection.py   the admin's address, and the channel that signs
admin_list.py   chooses one of several admins
credentials.py  which key signs, for every command
sdk_chain.py    keys and hosts from botocore
aws_hosts.py    AWS's usual hosts, and the proxy for them
"""
