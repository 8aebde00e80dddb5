"""CloudWatch's operations on alarms and on tags.

Lives here: who may call, and reading and writing the rows (`stored`), for alarms (`operations`) and for tags
(`tags`). Never here: their rules (`services.alarms`), or who evaluates them (`admin.control.alarms`).
Read `stored.py` first.
"""
