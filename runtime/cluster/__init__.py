"""The cluster client, which finds groups and their leaders, and a process's copy of the catalog.

`routing/` has the client's parts. The caller decides which partition owns a key; `table_client.py` does that for
the cluster's own reads and writes of a table. `membership.py` is a lease in
the catalog for groups of processes. `timeline.py` notes what a request has waited for. `stretch.py` is a
region's connection to the stretch cluster, and `staging.py` begins a restore there.
`continuity.py` notices a cluster that went back in time or was replaced, by the rules in `continuity_rules.py`.
`proofs.py` reads how far the replica of a global table is complete. `key_names.py` reads the attributes of keys
that are shown to people.
`quotas.py` holds new and changed tables to the quotas.
Read `client.py` first, then `catalog.py`.
"""
