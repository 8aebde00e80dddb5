"""CloudWatch's alarms: the requests that change them, and the rules by which their states change.

    changes.py        the writes that change an alarm's rows; read it first
    requests.py       the requests that create, change and delete alarms
    listings.py       the requests that describe alarms and their history
    verdicts.py       the state of a metric alarm
    contributors.py   the state of an alarm on many time series
    rules.py          the rule language of composite alarms
    composites.py     the state of a composite alarm
    attempts.py       the attempts to carry out an action
    notifications.py  the messages that actions send
    wording.py        the service's texts
    tracking.py       the alarms of auto scaling
    backups.py        the alarms of a cluster backup

The rows are in `catalog.alarms`. `admin.control.alarms` reads metrics and sends notifications, and
`router.services.cloudwatch.alarms` answers requests.

Source: the published model and the user guide; texts as others have recorded them on the service.
"""
