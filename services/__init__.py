"""The other AWS services that Quorate answers, and its advice: their requests, rules and errors.

Lives here: pure values and functions of their arguments. Never here: I/O, clocks, randomness, sockets, threads.

    metrics/     metric series, their summaries, and the keys that contribute most
    cloudwatch/  CloudWatch's API: its requests, statistics and metric math
    alarms/      CloudWatch's alarms
    dax/         the control API of DAX, and the wire protocol of its clients
    kms/         KMS
    scaling/     Application Auto Scaling
    triggers/    Lambda, and the streaming destinations of tables
    advice/      what traffic would cost on AWS, and what an operator should check
    usage/       the daily sums of units and bytes

What a service stores is in the folder of the same name in `catalog/`. `router/services/` serves the APIs.
"""
