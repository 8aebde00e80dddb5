"""Writes steps as DynamoDB's requests: with expressions, with legacy parameters or in PartiQL.

Read `requests.py` first.
"""
