"""How every process of a cluster is asked about itself, without the catalog. `quorate doctor` does that.

    inspector.py  answers the questions that a process gets, by topic
    setup.py      the topics of all processes
    asking.py     finds the processes, and asks them
    checkup/      what a process measures for `quorate doctor`
    bundle/       a process's part of a support bundle
    slow_requests.py  the topic of routers: the entries of their logs of slow requests
    endpoint_urls.py  another of theirs: where clients reach them

Questions travel on links (`proto.wire.inspection_messages`), and storage nodes relay them to routers and admins
(`storagenode.serving.inspections`). Nothing here judges an answer. Read `asking.py` first.
"""
