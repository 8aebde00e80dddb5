"""What a cluster keeps about itself: tables, partitions, nodes, jobs, regions, throughput, as rows of the catalog.

Lives here: descriptions, their changes and the rules for them, as pure functions. Not here: who reads and writes
the rows (`runtime/cluster/catalog.py`). Read first: `rows.py`, then `tables/table_descriptions.py`.

    tables/             table descriptions, and the requests that create and change them
    global_tables/      replicas in other regions, and the settings that they share
    migrations/         the numbered steps that give old rows today's form
    strong_tables/      global tables with strong consistency, whose items are in the stretch cluster
    throughput/         throughput limits, and how routers share them
    quotas/             the quotas of tables, units and bytes, for the cluster and for prefixes of names
    scaling/            the rows of Application Auto Scaling
    alarms/             the rows of CloudWatch's alarms
    dax/                the rows of DAX
    kms/                the rows of KMS, and of encryption at rest
    triggers/           the rows of functions, event source mappings and streaming destinations
    backups/            archives, backups, restores, exports, imports and bulk puts
    cluster_backups/    backups and restores of a whole cluster
    erasures/           the records of erased partition keys
    identities/         IAM's users, groups, roles, managed policies and access keys
    resource_policies/  the policies of tables and streams

The APIs that change the rows of other AWS services are in `services/`.
"""
