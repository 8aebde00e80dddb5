"""What clients asked and were told, and what follows from that by the manual.

calls.py     the record of all requests and answers
writes.py    the writes of each item, and the states and changes that they explain
tables.py    a table's items, settings, indexes and streams, judged by those
"""
