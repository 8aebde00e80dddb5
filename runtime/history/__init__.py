"""The cluster's history: metrics, contributors, and records of other features, in a table of its own.

Every kind of process writes and reads the table through this package. Callers decide what is counted.

    history.py       assembles the parts for one process
    table.py         records by topic and key
    journal.py       writes what has changed in memory, every few seconds
    tallies.py       lists that requests append to: all that is on a request's path
    recorder.py      adds values to series
    metrics.py       how series are stored, and reading them
    contributors.py  how the keys of Contributor Insights are stored, and reading them
    queries.py       statistics and metric math over stored series
    alarms.py        how changes of alarms are written, and how their history is stored
    dashboards.py    where CloudWatch's dashboards are stored
    usage.py         how the daily sums of `quorate usage` are stored

Read `history.py` first.
"""
