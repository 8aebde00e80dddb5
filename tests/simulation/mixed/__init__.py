"""The simulator whose seed draws its parts. Read `play.py` first.

play.py       one run, and what it draws
books.py      counters, lists and a bank over several tables, and what must hold of them
journals.py   entries that transactions add to tables that get deleted, and what must hold of tokens
events.py     what the operator does meanwhile
faults.py     what goes wrong meanwhile
mutations.py  the planted bugs
beside_regions.py  drains and vector indexes in runs with regions
global_tables/  the runs in which replicas come and go, and regions are restored
"""
