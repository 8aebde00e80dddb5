"""The commands' client of DynamoDB's API. It works with AWS and emulators too. Read `endpoints.py` first.

flags.py             the flags for endpoints, pace and previews
choosing.py          opens the endpoints that those flags name
discovery.py         finds the endpoint through an admin
endpoints.py         signed calls with retries
passing_errors.py    which errors pass, and what ends them (pure)
transport.py         HTTP
pipelining.py        several requests at once on one connection
tables.py            listing, describing and creating tables
definitions.py       what a table's description says (pure)
policies.py          compares resource policies by their meaning (pure)
keys.py              keys as users type and read them (pure)
pacing.py            how fast a table is read and written
scanning.py          the parallel scan
writing.py           writes in batches
replacing.py         one write that is done only if the item is exactly a known one
transforms.py        the Python function of `--transform`
exports.py           exports in a folder or a bucket
spool.py             an encrypted temporary file, and the key of such files
moves.py             the guard for tables that are being moved
staging.py           the mark of a staging table, and the guards that read it
replicator_state.py  what a replicator stores at its target
"""
