"""The `quorate` command: reads flags, calls an admin or DynamoDB's API, and prints the answer.

    start.py       the start, which loads no more than the command needs
    main.py        the list of all commands, by task
    completion.py  the scripts of `quorate --completion`
    processes.py   the commands that are a process of their own
    base/          how every command meets its user: messages, progress, times and signals
    client/        the client of DynamoDB's API: endpoints, keys, the paced scan and the writer
    connecting/    how a command finds and reaches an admin
    launching/     `quorate up`, `down`, `console` and `function-runner`
    operating/     `quorate status`, `drain`, `recover` and the other commands for nodes and partitions
    access/        the commands for keys, certificates, encryption and the audit trail
    advice/        `quorate advise`
    usage/         `quorate usage`
    analytics/     `quorate sql` and `parquet`
    applying/      `quorate apply`
    backups/       the commands for backups and restores
    benchmarking/  `quorate bench`
    copying/       `quorate copy`, `compare` and `switch`
    items/         `quorate items`
    erasing/       `quorate erase`
    rewinding/     `quorate rewind` and `history`
    diagnosing/    `quorate doctor`
    regions/       `quorate regions`
    seeding/       `quorate seed`
    templates/     reads CloudFormation and its relatives, for `quorate seed` and `apply`
    recovery/      `quorate recover`: goes on after a majority of a partition's disks is lost
    up/            a cluster on this machine, which `quorate up` runs
    certificates/  issues certificates for `quorate certs`

To keep start-up fast, only the parser of the given command
is built, and modules that import gRPC are imported only by the command that needs them. Read `start.py`
first, then `main.py`.
"""
