"""The control plane.

    control/        decides where partitions live, and carries it out, in the admin that holds the lease
    triggers/       brings changes of tables to functions, Kinesis and Kafka; every admin runs a share

`main.py` starts an admin process, `composition.py` assembles it, and `admin_api.py` is its gRPC service. Clients'
requests never pass through here. Read `composition.py` first.
"""
