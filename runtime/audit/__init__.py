"""The audit trail that routers and admins write.

`events` gives a call CloudTrail's shape. `trail` queues events for a sink, and `files` and `table` are the sinks.
`setup` chooses among them. `source` lets an admin search them, and `items` finds the keys in an event.
`router.audit` and `admin.control.access.audit` decide what is said of each call.
"""
