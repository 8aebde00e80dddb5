"""The daily sums behind `quorate usage`.

    months.py    calendar months in UTC, and how long their sums are kept
    holdings.py  provisioned units and bytes, summed over the time for which a table had them
    totals.py    a month's sums by table or by tag, and the time for which there are none

`runtime.history.usage` stores the sums.
"""
