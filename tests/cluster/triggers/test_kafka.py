"""A Kafka destination changes hands while a change is on its way to the broker."""

import json

from tests.cluster.harness import running_cluster
from tests.cluster.operators import second_admin
from tests.local.triggers.test_kafka_fences import TOPIC, Cut
from tests.support.servers.kafka_broker import PRODUCE, kafka_broker
from tests.support.triggers import create_table, put
from tests.support.waiting import wait_until


def versions(messages):
    return [json.loads(value)["after"]["v"] for _, value in messages]


def test_the_change_of_an_admin_without_its_lease_does_not_come_last(tmp_path):
    file = tmp_path / "kafka.properties"
    with kafka_broker() as broker:
        file.write_text(f"bootstrap.servers={broker.address}\nclient.id=former")
        with running_cluster(tmp_path / "cluster", f"--kafka-config={file}") as cluster:
            create_table(client := cluster.client(), stream=None)
            put(client, "a", v={"N": "97"})
            client.enable_kinesis_streaming_destination(
                TableName="orders", StreamArn=f"{TOPIC}&snapshot=true"
            )
            wait_until(lambda: broker.committed, 60, "the snapshot")
            cut = Cut(broker, PRODUCE)
            put(client, "a", v={"N": "98"})
            assert cut.has_begun.wait(60)
            cluster.pause("admin-0")
            put(client, "a", v={"N": "99"})
            file.write_text(f"bootstrap.servers={broker.address}")
            with second_admin(cluster):
                wait_until(lambda: 99 in versions(broker.committed), 90, "the successor")
                before = len(broker.written)
                cut.heal()
                wait_until(lambda: broker.fenced or broker.written[before:], 30, "the late change")
                assert versions(broker.written)[-2:] == versions(broker.committed)[-2:] == [98, 99]
