"""IAM's API at the router's address.

Read `calls.py` first: it says what a handler gets and how it authorises. `service.py` runs the handlers, and is the
only module here that waits for anything. Rows and their rules are in `catalog.identities`.
"""
