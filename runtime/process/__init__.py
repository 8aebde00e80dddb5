"""What every process needs to run: flags, logs, metrics, gRPC channels, and the limits of the machine.

Nothing here depends on the process's role. `all_settings.py` lists the settings of all processes, and `tls/` has
TLS. `web_pages.py` says which web pages may call our services.
`listening.py` has a router's listening socket. `privacy.py` is the private start of every process.
Read `platform.py` first.
"""
