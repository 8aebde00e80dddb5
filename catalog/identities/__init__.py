"""Identities as IAM has them: users, groups, roles, managed policies, access keys and OpenID Connect providers.

Read `rows.py` first, then `directory.py`. Everything here is pure. `runtime.access.identities` reads and writes the
rows, `router.services.iam` serves IAM's API, and `datamodel.policies` says what a policy means.
"""
