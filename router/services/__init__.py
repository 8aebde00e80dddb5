"""The services at a router's endpoint beside DynamoDB, one package each.

The packages are `iam/`, `sts/`, `kms/`, `scaling/` (Auto Scaling), `functions/` (Lambda),
`cloudwatch/` and `console/`.

Read `table.py` first, which has a row for every service, then `serving.py`, which is the path of their requests.
The `service.py` of each package has its `Implementation` and is imported with its first request.
"""
