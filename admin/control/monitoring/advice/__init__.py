"""The admin's answer to `quorate advise`: it reads the history, and lets `services.advice` decide.

    service.py    the call, page by page
    tables.py     gathers what is known of one table
    nodes.py      gathers what is known of one storage node
    key_loads.py  the loads of a table's hot partition keys
    messages.py   results as messages

Read `service.py` first.
"""
