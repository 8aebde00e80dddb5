"""The clients of one strong table. They note what they were told, and judge the regions by that alone.

Each write puts a new key, so a record, an item and a restored item all name their write.
"""

import json
import math
from base64 import b64decode
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from itertools import count

from runtime.http.client import HttpResponse
from tests.simulation.clusters.fake_http import FakeServer, Step
from tests.simulation.strong.installation import REGIONS
from tests.support.clients.environment import error_code

NAME = "things"
VIEWS = ("KEYS_ONLY", "NEW_IMAGE", "NEW_AND_OLD_IMAGES")
WRITES_PER_S = 3.0
IN_FLIGHT_S = 2.0
"""Clocks differ by less than this, and a write that is acknowledged is in a copy of the disks after this time."""


@dataclass
class Feed:
    """A stream or a destination.

    Attributes:
        began: When it was seen to be on. It owes the writes that were sent later.
        asked_to_end: When it was switched off. It owes no write that was acknowledged later.
        ended: When it was seen to be off. It must have no write that was sent later.
    """

    arn: str
    view: str = ""
    began: float = math.inf
    asked_to_end: float = math.inf
    ended: float = math.inf

    @property
    def is_on(self):
        return self.asked_to_end == math.inf


@dataclass
class Time:
    """A time that a region has offered, at the world's time `noted`, with the keys that it must and may have."""

    at: float
    noted: float
    owed: set[str]
    later_than: float


@dataclass
class Wishes:
    """What the clients of one region have last asked for."""

    days: int = 0
    is_protected: bool = False
    streams: list[Feed] = field(default_factory=list)
    destinations: list[Feed] = field(default_factory=list)
    times: list[Time] = field(default_factory=list)


def enabled(feeds):
    """Return the feed that is on; None if there is none."""
    return next((each for each in feeds if each.is_on), None)


class Kinesis(FakeServer):
    """Takes all records, and keeps their keys by the ARN of their stream."""

    def __init__(self):
        super().__init__()
        self.keys = defaultdict(set)

    def next_step(self):
        request = json.loads(self.requests.pop().body)
        records = [json.loads(b64decode(each["Data"])) for each in request.get("Records", ())]
        self.keys[request["StreamARN"]] |= {each["dynamodb"]["Keys"]["pk"]["S"] for each in records}
        return Step(
            HttpResponse(200, json.dumps({"Records": [{} for _ in records]}).encode()), 0.01
        )


class Clients:
    """Write in all regions all the time, and change each region's settings when they are told to.

    Attributes:
        avoided: The region that gets no writes until it shows the strong table again. It has gone back to before
            the conversion, and the manual says that it drops what its regional table takes meanwhile.
    """

    def __init__(self, regions):
        self.regions, self.world, self.rng = regions, regions.world, regions.world.rng
        self.wishes = {region: Wishes() for region in REGIONS}
        self.sent, self.acknowledged, self.is_writing = {}, {}, True
        self.kinesis = self.world.http_servers["kinesis", 80] = Kinesis()
        self._numbers, self.avoided = count(), ""

    def _must(self, region, operation, **members):
        self.world.log("ASK", region, operation, members)
        return self.regions.must(region, operation, TableName=NAME, **members)

    def _change(self, region, operation, is_done, **members):
        """Repeat a change that cannot be done twice, until it is accepted or shows."""
        self.world.log("ASK", region, operation, members)

        def difference():
            status, body = self.regions.call(region, operation, TableName=NAME, **members)
            return "" if status == 200 or is_done() else f"{region}: {operation}: {body}"

        self.regions.wait(difference, "not-accepted")

    # --- items ---

    def write_again(self):
        if self.is_writing:
            key = f"k{next(self._numbers)}"
            self.sent[key] = self.world.now

            def written(status, _answer):
                if status == 200:
                    self.acknowledged[key] = self.world.now

            region = self.rng.choice([each for each in REGIONS if each != self.avoided])
            router = self.regions.clusters[region].routers[0]
            router.call("PutItem", {"TableName": NAME, "Item": {"pk": {"S": key}}}, written)
        self.world.after(self.rng.expovariate(WRITES_PER_S), self.write_again)

    def keys_in(self, region, name=NAME):
        page = self.regions.must(region, "Scan", TableName=name, ConsistentRead=True)
        assert "LastEvaluatedKey" not in page
        return {item["pk"]["S"] for item in page["Items"]}

    def excuse(self, after, until):
        """Forget the writes and times that a stretch cluster has lost which went back from `until` to `after`."""
        found = self.keys_in(REGIONS[0])
        for key, at in list(self.acknowledged.items()):
            if at > after - IN_FLIGHT_S and self.sent[key] < until and key not in found:
                del self.acknowledged[key]
        for wishes in self.wishes.values():
            wishes.times = [each for each in wishes.times if each.noted < after - IN_FLIGHT_S]

    def _owed(self, feed):
        return {
            key
            for key, at in self.acknowledged.items()
            if self.sent[key] > feed.began and at < feed.asked_to_end
        }

    def _why_wrong(self, feed, keys):
        if missing := self._owed(feed) - set(keys):
            times = sorted((self.sent[key], self.acknowledged[key], key) for key in missing)
            return f"{feed.arn} lacks {len(missing)} of {len(self._owed(feed))}: {times[:5]}"
        late = sorted(key for key in keys if self.sent[key] > feed.ended)
        return f"{feed.arn} has gone on after its end: {late}" if late else ""

    # --- streams ---

    def shown_stream(self, region):
        """Return the ARN and the view of the stream that a region calls enabled; None without one."""
        table = self.regions.must(region, "DescribeTable", TableName=NAME)["Table"]
        view = table.get("StreamSpecification", {}).get("StreamViewType")
        return view and (table["LatestStreamArn"], view)

    def _description(self, region, arn):
        _, body = self.regions.call(region, "DescribeStream", StreamArn=arn)
        return body.get("StreamDescription") or {"StreamStatus": error_code(body) or "no answer"}

    def _await_stream(self, region, arn, status):
        def difference():
            found = self._description(region, arn)["StreamStatus"]
            return "" if found == status else f"{arn} is {found}, not {status}"

        self.regions.wait(difference, "stream-status")

    def follow_stream(self, region):
        """Note the stream that a region has now, once it is enabled."""
        stream = Feed(*self.shown_stream(region))
        self._await_stream(region, stream.arn, "ENABLED")
        stream.began = self.world.now
        self.wishes[region].streams.append(stream)

    def switch_stream(self, region):
        if (stream := enabled(self.wishes[region].streams)) is None:
            asked = {"StreamEnabled": True, "StreamViewType": self.rng.choice(VIEWS)}
            self._change(region, "UpdateTable", bool, StreamSpecification=asked)
            self.follow_stream(region)
            return
        stream.asked_to_end = self.world.now
        self._change(region, "UpdateTable", bool, StreamSpecification={"StreamEnabled": False})
        self._await_stream(region, stream.arn, "DISABLED")
        stream.ended = self.world.now

    def records(self, region, arn):
        """Return the `dynamodb` parts of all records of a stream."""
        records, must = [], self.regions.must
        for shard in must(region, "DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"]:
            start = {"ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
            iterator = must(region, "GetShardIterator", StreamArn=arn, **start)["ShardIterator"]
            while iterator:
                page = must(region, "GetRecords", ShardIterator=iterator)
                records += [each["dynamodb"] for each in page["Records"]]
                iterator = page["Records"] and page.get("NextShardIterator")
        return records

    def _why_stream_differs(self, region, stream):
        records = self.records(region, stream.arn)
        keys = Counter(each["Keys"]["pk"]["S"] for each in records)
        if any(times > 1 for times in keys.values()):
            return f"{stream.arn} has a change twice"
        if views := {each["StreamViewType"] for each in records} - {stream.view}:
            return f"{stream.arn} shows {views}, not {stream.view}"
        self.world.stats["writes sought in streams"] += len(self._owed(stream))
        return self._why_wrong(stream, keys)

    # --- destinations ---

    def _destinations(self, region):
        shown = self.regions.must(region, "DescribeKinesisStreamingDestination", TableName=NAME)
        found = shown["KinesisDataStreamDestinations"]
        return {each["StreamArn"]: each["DestinationStatus"] for each in found}

    def _await_destination(self, region, arn, status):
        def difference():
            found = self._destinations(region)
            return "" if found.get(arn) == status else f"{arn} is not {status}: {found}"

        self.regions.wait(difference, "destination-status")

    def switch_destination(self, region):
        feeds = self.wishes[region].destinations
        if (feed := enabled(feeds)) is None:
            feed = Feed(f"arn:aws:kinesis:{region}:000000000000:stream/s{next(self._numbers)}")
            self._change(region, "EnableKinesisStreamingDestination", bool, StreamArn=feed.arn)
            self._await_destination(region, feed.arn, "ACTIVE")
            feed.began = self.world.now
            feeds.append(feed)
            return
        # Disabling drops what waits, so the client lets that arrive first.
        feed.asked_to_end = self.world.now
        self.regions.wait(lambda: self._why_wrong(feed, self.kinesis.keys[feed.arn]), "destination")
        self._change(region, "DisableKinesisStreamingDestination", bool, StreamArn=feed.arn)
        self._await_destination(region, feed.arn, "DISABLED")
        feed.ended = self.world.now

    # --- recovery and protection ---

    def recovery_in(self, region):
        shown = self.regions.must(region, "DescribeContinuousBackups", TableName=NAME)
        return shown["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]

    def set_recovery(self, region, days):
        asked = {"PointInTimeRecoveryEnabled": days > 0}
        asked |= {"RecoveryPeriodInDays": days} if days else {}
        self._must(region, "UpdateContinuousBackups", PointInTimeRecoverySpecification=asked)
        wishes = self.wishes[region]
        wishes.days, wishes.times = days, wishes.times if days else []

    def switch_recovery(self, region):
        is_off = self.wishes[region].days and self.rng.random() < 0.7
        self.set_recovery(region, 0 if is_off else self.rng.choice((7, 20, 35)))

    def set_protection(self, region, *, is_on):
        self._must(region, "UpdateTable", DeletionProtectionEnabled=is_on)
        self.wishes[region].is_protected = is_on

    def switch_protection(self, region):
        self.set_protection(region, is_on=not self.wishes[region].is_protected)

    def note_a_time(self, region):
        """Choose a time that a region offers. It must stay restorable while recovery is on there."""
        if not self.wishes[region].days:
            self.switch_recovery(region)
        wall_clock = self.regions.clusters[region].routers[0].wall_s

        def await_time(at):
            def difference():
                shown = self.recovery_in(region)
                return "" if shown.get("LatestRestorableDateTime", 0) >= at else str(shown)

            self.regions.wait(difference, "archive-stands-still")

        await_time(wall_clock() + IN_FLIGHT_S)
        owed = set(self.acknowledged)
        self.regions.run(IN_FLIGHT_S)
        at, later_than = float(int(wall_clock()) + 1), self.world.now + 1 + IN_FLIGHT_S
        await_time(at)
        self.wishes[region].times.append(Time(at, self.world.now, owed, later_than))

    def _restore(self, region, time):
        regions, copy = self.regions, f"copy{next(self._numbers)}"
        source = {"SourceTableName": NAME, "RestoreDateTime": time.at}
        status, body = regions.call(
            region, "RestoreTableToPointInTime", TargetTableName=copy, **source
        )
        if status != 200:
            self.world.violate("not-restorable", (region, time.at, body))
        regions.wait(lambda: regions.why_not_alone(copy, region), "not-restorable")
        found = self.keys_in(region, copy)
        late = {key for key in found if self.sent[key] > time.later_than}
        if time.owed - found or late:
            self.world.violate("not-whole", (region, sorted(time.owed - found), sorted(late)))
        self.world.stats["times restored"] += 1

    # --- checks ---

    def _why_settings_differ(self, region):
        if why := self.regions.why_not_strong(NAME):
            return why
        wishes, table = self.wishes[region], self.regions.describe(NAME, region) or {}
        stream, destination = enabled(wishes.streams), enabled(wishes.destinations)
        active = {arn: s for arn, s in self._destinations(region).items() if s != "DISABLED"}
        for what, found, wanted in (
            ("stream", self.shown_stream(region), stream and (stream.arn, stream.view)),
            ("destinations", active, {destination.arn: "ACTIVE"} if destination else {}),
            ("recovery", self.recovery_in(region).get("RecoveryPeriodInDays", 0), wishes.days),
            ("protection", table.get("DeletionProtectionEnabled"), wishes.is_protected),
        ):
            if found != wanted:
                return f"{region} has the {what} {found}, not {wanted}"
        return ""

    def check_settings(self, region):
        """Wait until a region shows what its clients have last asked for."""
        self.regions.wait(lambda: self._why_settings_differ(region), "wish-lost", 40.0)
        if region == self.avoided:
            self.avoided = ""

    def check_all(self):
        """Stop writing, and check items, settings, streams, destinations and times in every region."""
        self.regions.run(IN_FLIGHT_S)
        self.is_writing = False
        self.regions.run(IN_FLIGHT_S)
        for region in REGIONS:
            self._check_region(region)

    def _check_region(self, region):
        wishes, wait = self.wishes[region], self.regions.wait
        self.check_settings(region)
        if lost := self.acknowledged.keys() - self.keys_in(region):
            self.world.violate("lost", (region, sorted(lost)))
        for stream in wishes.streams:
            self._await_stream(region, stream.arn, "ENABLED" if stream.is_on else "DISABLED")
            wait(lambda s=stream: self._why_stream_differs(region, s), "stream", 5.0)
        for feed in wishes.destinations:
            wait(lambda f=feed: self._why_wrong(f, self.kinesis.keys[f.arn]), "destination", 40.0)
            self.world.stats["writes sought in destinations"] += len(self._owed(feed))
        for time in wishes.times:
            self._restore(region, time)
