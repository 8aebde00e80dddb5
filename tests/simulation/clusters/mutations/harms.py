"""What each planted bug of whole clusters must cause, and the scene or the run that aims at it."""

from collections.abc import Callable

from tests.simulation.campaigns import limits
from tests.simulation.clusters import processes
from tests.simulation.clusters.changes import Changers
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.scenes import disks, feeds, joint, requests, splits, transactions
from tests.simulation.clusters.scenes.stage import Scene, Staged, in_scene
from tests.simulation.clusters.walks import TABLE
from tests.simulation.clusters.workload import Run
from tests.simulation.parts import repeat
from tests.simulation.patching import nothing, yes
from tests.simulation.planted import Harm


def _let_items_expire(changers: Changers) -> None:
    """Name the attribute `f` for time to live, and change no setting afterwards."""
    members = {
        "TableName": TABLE,
        "TimeToLiveSpecification": {"Enabled": True, "AttributeName": "f"},
    }
    changers._cluster.routers[0].call("UpdateTimeToLive", members, nothing)
    repeat(changers._world, changers, 6.0, changers._mortal)


FEEDS = ((Run, "shares", Run.shares | {"global indexes": 1.0, "stream": 1.0, "transactions": 0.0}),)
TRANSACTIONS = ((Run, "shares", dict.fromkeys(Run.shares, 0.0) | {"transactions": 1.0}),)
COLD_READS = ((processes, "has_cold_reads", yes),)
_CALM = (Fate, "begin", nothing), (Run, "faults_s", 4.0), (Run, "_break_one", nothing)
_SHORT_MEMORY = (*_CALM, (limits, "drawn", lambda seed: {limits.MEMORY: 200_000}))
"""The late copies of writes, which need no fault, come when their requests are forgotten."""
CALM_FEEDS = (*FEEDS, *_CALM, (Changers, "begin", _let_items_expire))
"""For bugs that need indexes, a stream or time to live, but no fault."""

# Several checkers watch each promise, and the first that sees it broken ends the run.
_LOST = "commit-mismatch", "leader-incomplete", "log-matching", "not-linearizable", "not-as-written"
_REPEATED = "not-linearizable", "never-written", "not-as-written", "counter"
_WENT_BACK = "error-logged: this disk went back in time"  # a peer has noticed that it lost what it acknowledged
_FORGOTTEN = "lost", "leader-incomplete"
_OUTSIDE = "fatal: an entry writes outside the partition"
_SPLIT_TWICE = "error-logged: is open with another replica id or range"
_INDEX_STRANDED = "error-logged: an index has lost changes"


def _with_intents(script: Callable[[Scene], None], violation: str) -> Harm:
    return in_scene(script, violation, aim=transactions.WITH_INTENTS)


HARMS = {
    "the catalog is not looked for again": in_scene(
        disks.all_machines_are_replaced_in_turn, "not-repaired", "no-service"
    ),
    "ack before fsync": Harm(*_LOST, "set-aside: records without a base", _WENT_BACK),
    "no memory of requests": in_scene(requests.write_repeated_after_a_clock_jump, "done-twice"),
    "a forgotten request is taken for a new one": Harm(*_REPEATED, aim=_SHORT_MEMORY),
    "memory by wall clock": in_scene(requests.write_repeated_after_a_clock_jump, "done-twice"),
    "queued retries done again": in_scene(
        requests.write_repeated_to_a_leader_that_is_not_ready, "done-twice"
    ),
    "refusals before they are certain": in_scene(
        requests.condition_fails_by_a_write_that_is_lost, "refused-without-cause"
    ),
    "a lease without end": in_scene(requests.read_at_a_leader_that_was_paused, "old-read"),
    "unsynced tail believed": in_scene(disks.power_cut_after_a_restart, "set-aside"),
    "refusals not remembered": in_scene(requests.first_copy_behind_a_refusal, "refused-but-done"),
    "full disk acknowledged": in_scene(disks.write_while_the_followers_are_full, *_FORGOTTEN),
    "damaged log taken for torn": in_scene(disks.last_batch_of_the_log_rots, *_FORGOTTEN),
    "items without a checksum": in_scene(disks.digit_of_an_item_rots, "never-written"),
    "wiped disk taken for the old one": in_scene(
        disks.disk_with_the_second_copy_is_wiped, *_FORGOTTEN, _WENT_BACK
    ),
    "difference found and left": in_scene(
        disks.replica_has_a_false_record, "not-converged: is damaged", aim=(Staged, "scrubs", True)
    ),
    "entries stay in indexes": in_scene(requests.key_of_a_local_index_changes, "index-differs"),
    "nothing behind a snapshot": in_scene(
        disks.snapshot_is_installed_under_writes,
        "fatal: an entry is missing",
        aim=disks.STAYS_ALONE,
    ),
    "newest disk by its clock": in_scene(
        disks.disk_is_replaced_after_the_clocks_went_back, "not-converged: members"
    ),
    "writes forgotten by their router": in_scene(requests.eventual_read_behind_a_write, "session"),
    "reads forgotten by their router": in_scene(
        requests.eventual_read_behind_a_strong_one, "session"
    ),
    "eventual reads of whatever is there": in_scene(
        requests.eventual_read_behind_a_write, "session"
    ),
    "commit known late after a start": in_scene(
        disks.majority_needs_a_snapshot_of_a_restarted_node, "not-served", aim=disks.STAYS_ALONE
    ),
    # feeds.py
    "batches done whatever their position": in_scene(
        feeds.batch_comes_again_behind_a_later_one, "global-index"
    ),
    "batches done when sent": in_scene(feeds.batch_is_lost_with_its_sender, _INDEX_STRANDED),
    "pages of an older state": in_scene(feeds.second_index_is_added_after_writes, "global-index"),
    "feeds trimmed before indexes have them": in_scene(
        feeds.batch_is_lost_with_its_sender, _INDEX_STRANDED
    ),
    "shards never closed": in_scene(feeds.stream_outlives_a_shard, "shards"),
    "expiry not checked again": in_scene(
        feeds.item_is_renewed_while_its_deletion_waits, "expired-too-early"
    ),
    "old entries of changed keys": in_scene(feeds.key_of_an_index_changes, "global-index"),
    "positions not in snapshots": in_scene(feeds.index_starts_from_a_checkpoint, _INDEX_STRANDED),
    "rules forgotten by new leaders": in_scene(feeds.stream_gets_a_new_leader, "stream"),
    "feeds not in snapshots": in_scene(
        feeds.follower_misses_records_of_a_stream, "replicas-differ"
    ),
    "expiries not in snapshots": in_scene(feeds.follower_misses_an_expiry, "replicas-differ"),
    "what changes nothing recorded": in_scene(feeds.write_changes_nothing, "stream"),
    "indexes without a beginning": in_scene(
        feeds.second_index_is_added_after_writes, _INDEX_STRANDED
    ),
    "renewed expiries not noted": in_scene(
        feeds.expiry_is_brought_forward, "not-converged: has expired"
    ),
    # splits.py
    "two replicas with the same keys": in_scene(
        splits.follower_lags_behind_a_split, "keys-held-twice"
    ),
    "writes done behind the split": in_scene(splits.write_arrives_behind_the_proposal, _OUTSIDE),
    "reads that wait across a split": in_scene(splits.read_waits_at_a_follower, "not-owned"),
    "followers that read what went": in_scene(
        splits.eventual_read_comes_to_the_parent, "not-owned"
    ),
    "writes not counted": in_scene(splits.items_are_counted_under_writes, "counters"),
    "estimates taken for exact": in_scene(splits.items_are_estimated, "counters"),
    "counted while the log is busy": in_scene(splits.items_are_counted_under_writes, "counters"),
    "indexes not told of children": in_scene(splits.source_of_an_index_is_split, "untold-child"),
    "children taken for filled": in_scene(splits.source_is_split_during_a_backfill, "global-index"),
    "intents lost in a split": _with_intents(transactions.intent_is_split_off, "not-whole"),
    "tokens lost in a split": _with_intents(transactions.token_is_split_off, "token-names-two"),
    "shards go on behind a split": in_scene(
        splits.partition_with_a_stream_is_split,
        "shards: a parent is open",
        aim=(processes, "SHARD_AGE_S", 60.0),
    ),
    "positions begin anew": in_scene(splits.partition_with_a_stream_is_split, "stream"),
    "requests not remembered by children": in_scene(
        splits.write_is_repeated_to_the_child, "done-twice"
    ),
    "splits forgotten with their leader": in_scene(
        splits.leader_changes_before_the_catalog_knows, _SPLIT_TWICE
    ),
    "children opened without a state": in_scene(
        splits.follower_misses_a_split, "replicas-differ", "counters"
    ),
    "the old range behind a new state": in_scene(splits.follower_misses_a_split, "keys-held-twice"),
    "children that wait for a timeout": in_scene(splits.child_is_led_at_once, "led-late"),
    "children taken for left-overs": in_scene(
        splits.repair_comes_before_the_catalog_knows, "not-served"
    ),
    # transactions.py
    "decisions not remembered": _with_intents(
        transactions.participant_asks_before_it_is_reminded, "not-whole"
    ),
    "closed without a report": _with_intents(
        transactions.decision_follows_the_last_look_at_a_deleted_table, "not-whole"
    ),
    "decided in spite of intents": _with_intents(transactions.decision_meets_an_intent, "lost"),
    "given up and decided all the same": _with_intents(
        transactions.decision_arrives_after_a_restart, "not-whole"
    ),
    "given up, but not in snapshots": _with_intents(
        transactions.decision_arrives_after_a_restart, "not-whole"
    ),
    "intents not in snapshots": _with_intents(transactions.intent_is_in_a_checkpoint, "not-whole"),
    "committed again and again": _with_intents(
        transactions.commit_comes_again_behind_a_write, "lost"
    ),
    "committed ones called cancelled": _with_intents(
        transactions.participant_asks_before_it_is_reminded, "not-whole"
    ),
    "single writes pass intents": _with_intents(transactions.write_meets_an_intent, "lost"),
    "reads in one round": _with_intents(
        transactions.transaction_comes_between_two_reads, "torn-read"
    ),
    "changing items read": _with_intents(transactions.both_are_read_before_the_commit, "torn-read"),
    "tokens known to one leader": _with_intents(
        transactions.token_is_repeated_to_a_new_leader, "done-twice"
    ),
    "tokens have no partition": _with_intents(
        transactions.token_is_used_for_another_item, "token-names-two"
    ),
    "tokens not remembered": _with_intents(
        transactions.token_is_repeated_to_a_new_leader, "done-twice"
    ),
    "answered before it can be seen": _with_intents(
        transactions.read_while_the_commit_is_on_its_way, "old-read"
    ),
    "forgotten before it is done": _with_intents(
        transactions.participant_is_reminded_before_it_asks, "not-whole"
    ),
    "forgotten when heard of": _with_intents(
        transactions.participant_asks_before_it_is_reminded, "not-whole"
    ),
    "heard of, and shown as it was": _with_intents(
        transactions.read_before_the_commit_is_durable, "old-read"
    ),
    "new leaders show before they ask": _with_intents(
        transactions.read_at_a_new_leader_that_has_not_asked, "old-read"
    ),
}
JOINT_HARMS = {
    "joint: not remembered": in_scene(joint.answer_is_lost, "done-twice"),
    "joint: a first copy is not ruled out": in_scene(
        joint.first_copy_comes_behind_the_other_protocol, "done-twice"
    ),
    "joint: passes intents": in_scene(joint.meets_an_intent, "intent-passed"),
    "joint: shares in several entries": in_scene(joint.is_one_entry, "several-entries"),
    "joint: done behind a split": in_scene(joint.key_of_a_part_is_split_off, _OUTSIDE),
    "joint: forgotten by its router": in_scene(joint.is_one_entry, "position-not-seen"),
    "joint: given up and done all the same": in_scene(
        joint.first_copy_comes_behind_a_refusal, "refused-but-done"
    ),
    "joint: before what was heard of": in_scene(joint.meets_an_intent, "refused-without-cause"),
    "joint: shares at their own times": in_scene(joint.is_one_entry, "several-times"),
}
