"""CloudWatch's service model, and the checks of a request against it.

Lives here: what is CloudWatch's own in reading a request. Never here: the protocols (`datamodel.protocols`), HTTP,
or what an operation does.

    requests.py  from a body to checked members
    shapes.py    the model; `generate.py` makes it from botocore's
    checks.py    types and constraints of a request, in the service's words

Read `requests.py` first.
"""
