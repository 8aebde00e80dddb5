"""One table with vectors, DAX, a trigger, recovery to a point in time and changing keys, in a chaos run."""

import json
import random
import subprocess
import sys
import threading
from collections import Counter, defaultdict
from contextlib import ExitStack, closing, contextmanager, suppress

import boto3

from runtime import durable
from runtime.access.secret_cipher import MasterKey
from tests.chaos.item_checks import Additions
from tests.chaos.keys import begin_rotation
from tests.chaos.tables import restore_newest_backup
from tests.chaos.triggers import CheckedFunction
from tests.cluster.encryption.operating import wait_until_settled
from tests.cluster.harness import CREDENTIALS, ROOT
from tests.support import vectors
from tests.support.dax import PythonClient, create_cluster
from tests.support.keyed_tables import STREAM, settled
from tests.support.triggers import connect, http_function, url_function
from tests.support.waiting import wait_until

TABLE = "all-features"
KEYS = [f"k{number}" for number in range(60)]
QUERY = [3, -2]
SETTLED_S = 120
PAUSE_S = 0.03
ROTATION_SHARE = 0.4
"""The share of the faults that meet a rotation, besides the fault that is about rotations."""


class AllFeatures:
    """Writes and reads through DAX, and searches, until `violations` is called."""

    def __init__(self, cluster, client, dax_url, function):
        self._cluster, self._client, self._function = cluster, client, function
        self._dax_url = dax_url
        self._done = Counter()
        self._additions = Additions()
        # An item has the vector of its last acknowledged update, or of any that was not answered.
        self._last_vectors, self._unanswered_vectors = {}, defaultdict(list)
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._work)
        self._thread.start()

    def _work(self):
        while not self._is_over.is_set():
            # A client that has lost its connections gives way to a new one, as after a restart of the application.
            with suppress(Exception), closing(PythonClient(self._dax_url)) as dax:
                while not self._is_over.wait(PAUSE_S) and self._use(dax):
                    pass
            self._is_over.wait(0.2)

    def _use(self, dax):
        """Change one item, read another, and search. Return whether DAX has answered."""
        vector = {"L": vectors.numbers([random.randint(-50, 50), random.randint(-50, 50)])}
        key = random.choice(KEYS)
        update = _request(key) | {
            "UpdateExpression": "ADD n :one SET v = :vector",
            "ExpressionAttributeValues": {":one": {"N": "1"}, ":vector": vector},
        }
        self._additions.sent[key] += 1
        if dax.send("UpdateItem", json.dumps(update)).code:
            self._unanswered_vectors[key].append(vector)
            return False
        self._additions.acknowledged[key] += 1
        self._last_vectors[key] = vector
        self._done["UpdateItem through DAX"] += 1
        if dax.send("GetItem", json.dumps(_request(random.choice(KEYS)))).code:
            return False
        self._done["GetItem through DAX"] += 1
        self._search()
        self._done["searches"] += 1
        return True

    def _search(self):
        return self._client.search_vectors(**vectors.search(QUERY, TableName=TABLE, TopK=10))

    @contextmanager
    def rotating(self, chance):
        """Begin a rotation now and then, which the fault inside the block meets. Then destroy what it has freed."""
        if chance.random() < ROTATION_SHARE:
            self._done[f"rotations of {begin_rotation(self._cluster, TABLE, chance)}"] += 1
        yield
        wait_until_settled(self._cluster, SETTLED_S)
        self._destroy_master_keys()

    def _destroy_master_keys(self):
        keys = json.loads(self._quorate("encryption", "--json").stdout)["keys"]
        removable = {each["id"] for each in keys if each["can_be_removed"]}
        file = self._cluster.data_dir / "master.key"
        lines = file.read_text().split()
        kept = [line for line in lines if MasterKey.from_text(line).key_id not in removable]
        if kept != lines:
            durable.write_file(file, "\n".join([*kept, ""]))
            self._done["master keys destroyed"] += len(lines) - len(kept)

    def _quorate(self, *arguments):
        command = [sys.executable, "-m", "admin", *arguments, "--data-dir", self._cluster.data_dir]
        return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)

    def close(self):
        self._is_over.set()
        self._thread.join()

    def violations(self):
        """End the load, and return what is wrong."""
        self.close()
        found = list(self._function.gaps)
        with closing(PythonClient(self._dax_url, retries=2)) as dax:
            with suppress(AssertionError):
                wait_until(lambda: not self._differences(dax), SETTLED_S, "all alike", 1.0)
            found += self._differences(dax)
        self._client.restore_table_to_point_in_time(
            SourceTableName=TABLE, TargetTableName="restored", UseLatestRestorableTime=True
        )
        settled(self._client, "restored", timeout_s=SETTLED_S)
        if self._items("restored") != self._items(TABLE):
            found.append("the table that was restored to the latest time differs")
        for command in (["backup"], ["backups", "verify"]):
            if (ended := self._quorate(*command)).returncode:
                found.append(f"quorate {' '.join(command)}: {ended.stdout} {ended.stderr}")
        restore_newest_backup(self._client, TABLE, "from-backup")
        if self._items("from-backup") != self._items(TABLE):
            found.append("the table that was restored from the cluster backup differs")
        return found

    def _items(self, table):
        items = self._client.scan(TableName=table, ConsistentRead=True)["Items"]
        return {item["pk"]["S"]: item for item in items}

    def _differences(self, dax):
        items = self._items(TABLE)
        points = {key: [int(n["N"]) for n in item["v"]["L"]] for key, item in items.items()}
        cached = {
            key: dax.send("GetItem", json.dumps(_request(key))).members.get("Item") for key in items
        }
        counters = {key: int(item["n"]["N"]) for key, item in items.items()}
        holds = {
            "an item lacks the vector that was written last": all(
                item["v"] in (self._last_vectors.get(key), *self._unanswered_vectors[key])
                for key, item in items.items()
            ),
            "DAX serves an old item": cached == items,
            "the function lacks the last changes": self._function.last == counters,
            "a search differs from the exact answer": vectors.is_exact(
                vectors.scores(self._search()), "EUCLIDEAN", QUERY, points, 10
            ),
        }
        wrong = [text for text, is_right in holds.items() if not is_right]
        return wrong + self._additions.violations(items)

    def __str__(self):
        done = ", ".join(f"{count} {what}" for what, count in sorted(self._done.items()))
        return (
            f"all features: {done}; {self._function.newest.total()} changes have reached a function"
        )


def _request(key):
    return {"TableName": TABLE, "Key": {"pk": {"S": key}}}


@contextmanager
def all_features(cluster):
    """Give `AllFeatures` on a new table. The cluster must be on this machine, and have `--dax-ports`."""
    with ExitStack() as stack:

        def api(service):
            made = boto3.client(service, endpoint_url=cluster.http, **CREDENTIALS)
            return stack.enter_context(closing(made))

        client = stack.enter_context(
            closing(cluster.client(retries={"total_max_attempts": 3}, read_timeout=10))
        )
        members = vectors.table(vectors.index(), name=TABLE, **STREAM)
        stream = client.create_table(**members)["TableDescription"]["LatestStreamArn"]
        settled(client, TABLE)
        client.update_continuous_backups(
            TableName=TABLE, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True}
        )
        function, functions = CheckedFunction(), api("lambda")
        # With a path, the URL is not taken for Lambda's emulator, and gets parallel calls.
        url = stack.enter_context(http_function(function)) + "/"
        url_function(functions, url, TABLE, Timeout=30)
        connect(functions, stream, TABLE)
        features = AllFeatures(cluster, client, create_cluster(api("dax")), function)
        yield stack.enter_context(closing(features))
