"""The service's contract: operations, the shape of their requests, and in which words it refuses a wrong one.

Lives here: what comes from the service model, and checks that need no table. `requests/` is generated. Not here:
what a table makes of a request. Read first: `shapes.py`; for IAM and STS, `identity_requests.py`.
"""
