"""Reads what templates want of their tables, beyond the CreateTable that `quorate seed` needs. Pure.

    reading.py     all tables of a run, and the resources that are left out. Read it first
    tables.py      one table with its settings and replicas
    scaling.py     auto scaling, from resources of its own and from the settings of a global table
    naming.py      the names of tables, which stay as they were first applied

A value that cannot be resolved is an error. It is never taken for absent, which could switch a setting off.
"""
