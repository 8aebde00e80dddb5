"""Compares what templates want with what a cluster has, and gives the steps from one to the other. Pure.

    tables.py    the plan of one table: whose it is, whether it is created or replaced, the order of all steps
    steps.py     steps and plans, and the draft that the other modules add to
    indexes.py   global secondary and vector indexes
    capacity.py  billing mode, throughput and class
    scaling.py   auto scaling
    settings.py  stream, key, time to live, recovery, protection, policies, tags, insights and destinations
    replicas.py  replicas in other regions
    removal.py   tables that are deleted, or that no template has any more
    slips.py     blocks plans that probably come from something left out, misplaced or mistyped

Read `tables.py` first. Only the first step of a plan is ever sent; then the table is read and planned again. So
later steps must be right in their words, but their requests may hold an ARN that does not exist yet.
"""
