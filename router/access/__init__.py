"""Who calls, and what that caller may do.

Lives here: a router's decisions about a call. Never here: how a signature is computed (`datamodel.signatures`), or
what a policy means (`datamodel.policies`). Read `authentication.py` first, then `authorisation.py`.
`permissions/` says what each operation needs. `long_calls.py` checks and audits a call that lasts.
"""
