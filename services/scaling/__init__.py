"""Application Auto Scaling as far as DynamoDB goes: its requests and its decisions.

    tracking.py           the decision of target tracking; read it first
    capacity.py           reads and changes the capacity of a table or an index
    requests.py           decodes requests
    faults.py             the service's errors
    pages.py              the filters and page sizes of listings
    registration.py       the rules of scalable targets
    policies.py           the rules of scaling policies
    scheduled_actions.py  the rules of scheduled actions
    schedules.py          when a scheduled action is due

The rows are in `catalog.scaling`. `router.services.scaling` answers requests, and `admin.control.scaling`
measures and acts.

Source: the published model; texts and rules beyond it as recorded on the service in 2026 by the authors of an AWS
controller (DDB-TABLE-...) and of a suite that compares emulators with the service.
"""
