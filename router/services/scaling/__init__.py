"""Application Auto Scaling on DynamoDB's endpoint: the operations on scalable targets of tables and indexes.

Lives here: reading and writing targets as rows of the catalog, one function for each operation. Never here: what a
request may say and what comes of it (`services.scaling`), measuring and scaling
(`admin.control.scaling`). Read `service.py` first.
"""
