"""TLS of a process: certificate folders, roles in certificates, and encrypted links, channels and ports.

Nothing here issues certificates (`cli.certificates` does) or checks signatures of requests. A process without
certificates never imports `folder.py`, which loads `cryptography`. Read first: `roles.py`, then `cluster.py`.
"""
