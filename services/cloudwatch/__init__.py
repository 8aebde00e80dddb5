"""What CloudWatch's API means: its requests, its errors, its statistics and its metric math.

Lives here: pure checks and computations. Never here: where metrics are kept, who may call, or the rules of alarms.

    names.py        the service's operations and ARNs
    errors.py       the errors that clients receive
    api/            the service model, and the checks of requests against it
    metric_data.py  the rules of PutMetricData
    statistics.py   Sum, p99, TM(5%:95%) and the others; periods
    queries/        MetricDataQueries: metric math, SEARCH, labels, pages
    dashboards.py   the rules of dashboards' names and bodies

Read `api/requests.py` first, then `queries/plans.py`.
"""
