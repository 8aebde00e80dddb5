"""DAX: its control API, and the protocol of its clients.

    requests.py  decodes the requests of the control API
    control.py   the rules of that API
    wire/        the wire protocol of DAX's clients

Read `control.py` first.
"""
