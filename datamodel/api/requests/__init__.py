"""The request type of each operation, with the members and constraints of the service model.

    shape.py          the base of all types; the only module here that is not generated
    tables.py         tables, their settings, tags and policies; the account's limits and endpoints
    items.py          reads and writes of items, alone or in batches
    transactions.py   TransactGetItems and TransactWriteItems
    statements.py     PartiQL
    streams.py        DynamoDB Streams, and streaming destinations
    backups.py        backups and restores
    bulk.py           exports, imports and bulk puts
    global_tables.py  global tables, and the auto scaling of replicas

`python -m datamodel.api.generate requests` writes them. A structure that several of them need is in the first.
Attribute values stay plain dicts here: `datamodel.items.items` checks them. Unknown members are ignored, as the
service does. `datamodel.api.shapes` has the types of all operations by name.
"""
