"""The `quorate` command: reads flags, calls an admin process and prints the answer.

    access/    the commands for keys, certificates, encryption and the audit trail
    applying/  `quorate apply`
    backups/   the commands for backups and restores
    copying/   `quorate copy`
    seeding/   `quorate seed`

Nothing here decides anything about the cluster. To keep start-up fast, modules that import gRPC are imported only
by the command that needs them. Read `start.py` first, then `cli.py`.
"""
