"""CloudWatch at the router's endpoint. It is imported with its first request.

Lives here: who may call, and what each operation reads and writes. Never here: HTTP, or the rules of the API
(`services.cloudwatch`).

    service.py     from a body to an answer; the table of handlers
    calls.py       what a handler works with
    metrics.py     PutMetricData, GetMetricStatistics, GetMetricData, ListMetrics
    dashboards.py  dashboards and their tags
    insights.py    the rules of Contributor Insights, and their reports
    alarms/        alarms, and the operations on tags

Read `service.py` first.
"""
