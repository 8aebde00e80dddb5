"""The targets of triggers: how a batch is sent to a function, to Kinesis or to Kafka, and what the answer means.

mapping.py       a function
failures.py      reports the batches that a mapping has given up
destinations.py  a Kinesis stream or a Kafka topic
records.py       the formats of their records
truncating.py    smaller forms of a record that is too large
kafka.py         the Kafka producer
kafka_config.py  reads the file of `--kafka-config`
"""
