"""MetricDataQueries, as GetMetricData and alarms have them: statistics of metrics, and math over those.

Lives here: checking and computing. Never here: reading stored metrics (`runtime.history.queries`).

    plans.py             checks the queries of one request
    syntax.py            reads a math expression
    search.py            reads and matches the text of SEARCH
    metrics_insights.py  reads and matches a SELECT
    evaluation.py        computes a plan over a source of metrics
    functions.py         the functions of metric math
    lines.py             time series, and the arithmetic on them
    labels.py            what results are called
    pages.py             cuts results into the pages of GetMetricData

Source: "Using metric math" and "CloudWatch search expression syntax" in the user guide. Read `plans.py` first.
"""
