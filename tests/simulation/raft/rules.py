"""The rules that make replication safe, how each is switched off, and what notices; prints the table of the docs.

`test_rules.py` runs every row: with the rule nothing goes wrong, without it something must. The table in
docs/understand/raft.md is this one; `--write` renews it.
"""

import sys
from pathlib import Path

from raft import (
    catch_up,
    guard,
    held_format,
    host,
    leading,
    leases,
    pacing,
    pysyncobj_group,
    replica,
    routes,
    timing,
    turns,
    voting,
)
from raft.commit_notices import CommitNotices
from raft.compaction import Compaction
from raft.elections import Elections
from raft.group import BLANK_INDEX, BLANK_TERM, Outcome
from raft.guard import Guard
from raft.held_log import HeldLog
from raft.journal import GroupJournal
from raft.leading import Leading
from raft.leases import Leadership
from raft.pacing import Pacing
from raft.progress import Progress
from raft.pysyncobj_group import Core
from raft.replica import Replica
from raft.routes import Routes
from raft.timing import RaftTiming
from raft.turns import Turns
from raft.voting import Voting
from tests.simulation.patching import no, nothing, rewritten, yes
from tests.simulation.raft import broken
from tests.simulation.raft import node as simulated_node
from tests.simulation.raft.broken import LEADS, NEVER_IN_FLIGHT, NO_TIMEOUT
from tests.simulation.raft.rule import Rule
from tests.simulation.raft.scenarios import directed, directed_elections, directed_faults
from tests.simulation.raft.scenarios import directed_batches as batches
from tests.simulation.raft.scenarios import directed_groups as groups
from tests.simulation.raft.scenarios import directed_held as held
from tests.simulation.raft.scenarios import directed_joint as joint
from tests.simulation.raft.scenarios import directed_messages as messages
from tests.simulation.raft.scenarios import directed_pace as paced
from tests.simulation.raft.sync_rules import SYNC_RULES

DOCUMENT = Path(__file__).resolve().parents[3] / "docs" / "understand" / "raft.md"
BEGIN, END = "<!-- rules -->\n", "<!-- end of rules -->\n"


RULES: dict[str, tuple[Rule, ...]] = {
    "Messages": (
        Rule(
            "Only batches of the declared types are taken; nothing is unpickled or forwarded",
            messages.nonsense_from_a_peer,
            ((turns, "decode_batch", broken.untyped),),
        ),
        Rule(
            "A term that elections cannot have reached is dropped",
            directed_faults.absurd_terms,
            (
                (guard, "TERM_STEP_MAX", 1 << 62),
                (Replica, "is_in_generation", lambda self, generation: True),
            ),
        ),
        Rule(
            "Replicas of different generations ignore each other",
            directed_faults.vote_in_a_later_era,
            ((Replica, "is_in_generation", lambda self, generation: True),),
        ),
        Rule(
            "Entries that no leader builds are dropped",
            messages.entries_that_no_leader_builds,
            ((Guard, "is_sound", yes),),
        ),
        Rule(
            "What is remembered of strangers has a bound",
            directed_faults.crowd_of_strangers,
            ((routes, "STRANGERS_MAX", 1 << 62),),
        ),
        Rule(
            "An ack counts in the term that it answers only",
            directed.acks_of_another_term,
            ((Leading, "is_current", yes),),
        ),
        Rule(
            "An ack of what the leader never had stops the leader's replica",
            messages.acks_past_the_end,
            ((Leading, "check_claim", nothing),),
        ),
        Rule(
            "A higher term ends a leadership",
            messages.higher_term_ends_a_leadership,
            ((Voting, "_adopt_term", nothing),),
        ),
        Rule(
            "A sender with an older term is sent the newer one",
            messages.stranded_by_a_higher_term,
            ((Voting, "_tell_term", nothing),),
        ),
        Rule(
            "Entries that are held already are left out; only a true conflict truncates",
            messages.late_append,
            ((Guard, "without_known", lambda _, entries, last: entries),),
        ),
        Rule(
            "A conflict with what is committed stops the replica",
            messages.conflict_with_the_committed,
            (
                (Guard, "check_conflict", nothing),
                (GroupJournal, "deleteEntriesFrom", broken.cut_anything),
            ),
        ),
        Rule(
            "A message moves the commit index no further than it verified the log",
            messages.commit_past_what_was_verified,
            ((Guard, "clamped", lambda _, commit, verified: commit),),
        ),
        Rule(
            "A message that verified nothing does not move the commit index",
            messages.commit_without_verification,
            ((Guard, "commit_unverified", lambda _, append: append.commit),),
        ),
        Rule(
            "A conflict is resolved in a round trip, not one for each entry",
            messages.conflict_in_one_round_trip,
            ((Guard, "resume_at", lambda _, previous, last: min(previous, last + 1)),),
        ),
        Rule(
            "One reset for each round of sending",
            messages.one_reset_per_round,
            ((Leading, "accepts_reset", yes),),
        ),
        Rule(
            "Resets do not add up to a livelock",
            directed.conflicting_tail_converges,
            (
                (Leading, "accepts_reset", yes),
                (Guard, "resume_at", lambda _, previous, last: min(previous, last + 1)),
            ),
        ),
        Rule(
            "A reset stays between what the follower holds and the leader's end",
            messages.reset_out_of_range,
            ((Leading, "reset_within", lambda _, match, next_index, end: next_index),),
        ),
        Rule(
            "A follower is not counted with what it lost again, and is sent it anew",
            test="tests/simulation/raft/test_logs.py"
            "::test_a_leader_sends_again_what_a_follower_lost_and_does_not_count_it",
        ),
        Rule(
            "An ack does not make the leader send again what is on its way",
            messages.ack_of_a_part,
            ((Leading, "keep_next", nothing),),
        ),
        Rule(
            "Followers of an idle group learn of a commit before the next heartbeat",
            directed.followers_learn_of_commits,
            ((Leading, "send_notices", nothing),),
        ),
        Rule(
            "... but get no notice if the next append follows in time",
            directed.appends_replace_notices,
            ((Leading, "has_untold_commit", property(yes)),),
        ),
        Rule(
            "Followers on which somebody waits for a commit learn of it at once",
            directed.followers_that_wait_learn_at_once,
            ((Leading, "answer_commit_requests", nothing),),
        ),
        Rule(
            "While entries keep coming, a follower applies several at a time",
            directed.followers_apply_a_stream_in_batches,
            ((Guard, "_apply_soon", broken.apply_at_once),),
        ),
        Rule(
            "... and the rest soon, even if no message follows",
            directed.deferred_entries_outlast_their_leader,
            ((Guard, "ticks_at", Voting.stands_at),),
        ),
        Rule(
            "... but each at once while reads wait for them",
            directed.waiting_reads_end_the_deferral,
            ((guard, "PROMPT_S", 0.0),),
        ),
        Rule(
            "The follower that no majority needs gets a stream of entries in batches",
            batches.rounds_end_by_count_and_by_time,
            ((Pacing, "may_defer", no),),
        ),
        Rule(
            "... which no notice interrupts",
            batches.no_notice_within_a_stream,
            ((CommitNotices, "postpone", CommitNotices.add),),
        ),
        Rule(
            "... and the rest when the stream ends",
            batches.the_rest_follows,
            ((Leading, "send_deferred", nothing),),
        ),
        Rule(
            "... or when the other follower stalls",
            batches.stalled_follower_is_bypassed,
            ((Leading, "send_deferred", nothing),),
        ),
        Rule(
            "... or when it is to take over",
            batches.successor_gets_all_at_once,
            ((Leading, "send_deferred", nothing),),
        ),
        Rule(
            "... but each entry at once while reads wait there",
            batches.reads_end_the_batches,
            ((Pacing, "note_read", nothing),),
        ),
        Rule(
            "... or if the other follower is slow",
            batches.slow_majority_defers_nothing,
            ((pacing, "QUICK_ACK_S", 1.0),),
        ),
        Rule("... or out of reach", batches.closed_link_defers_nothing),
        Rule(
            "A peer that needs a snapshot is told so once in a while, not with each heartbeat",
            messages.no_spinning_for_a_snapshot,
            ((leading, "is_notice_due", yes),),
        ),
        Rule(
            "Entries wait while the link to a peer is full",
            messages.bulk_waits_for_the_link,
            ((Turns, "is_bulk_blocked", no),),
        ),
        Rule(
            "A proposal that does not fit one message is refused",
            messages.too_large_a_proposal,
            ((Replica, "payload_bytes_max", property(lambda _: 1 << 30)),),
        ),
    ),
    "Elections": (
        Rule(
            "A vote is durable before it is sent",
            directed_elections.vote_before_a_restart,
            (broken.VOTE_IN_MEMORY,),
        ),
        Rule(
            "Voters are counted, not votes",
            directed.one_voter_counts_once,
            ((Voting, "counts_vote", yes),),
        ),
        Rule(
            "Only members are counted",
            messages.votes_of_strangers,
            ((Voting, "counts_vote", lambda v, m: v.elections.count_vote(m.term, m.source)),),
        ),
        Rule(
            "A voter under a follower lease supports no candidate",
            directed.stickiness,
            ((Voting, "leader_is_alive", no), NO_TIMEOUT),
        ),
        Rule(
            "... nor itself, if it is the candidate",
            directed_elections.own_promise,
            ((Voting, "holds_own_follower_lease", no), NO_TIMEOUT),
        ),
        Rule(
            "... nor anybody just after a restart, which made it forget",
            directed.quiet_time,
            ((Voting, "is_quiet", no),),
        ),
        Rule(
            "Only the leader of this very term may ask for an election",
            messages.takeover_asked_by_another,
            ((Voting, "is_from_leader", yes),),
        ),
        Rule(
            "Candidates hold a pre-vote, so a returning node disturbs nobody",
            groups.comeback_disturbs_nobody,
            ((Elections, "has_pre_votes", yes),),
        ),
        Rule(
            "Learners and strangers do not stand",
            groups.learners_do_not_stand,
            ((Voting, "is_voter", property(yes, nothing)),),
        ),
        Rule(
            "Nobody stands while something committed is not applied",
            groups.campaign_before_applying,
            ((Voting, "has_applied_all", yes),),
        ),
    ),
    "Follower leases and election timeouts": (
        Rule(
            "A lease rests on the follower leases that were echoed",
            paced.lease_rests_on_the_echo,
            ((leases, "follower_lease_s", lambda _, settings: settings.election_min_s),),
        ),
        Rule(
            "A shorter follower lease does not end a longer one",
            paced.longer_promise_stands,
            ((Elections, "handle_leader", broken.handle_anew),),
        ),
        Rule(
            "No follower lease outlasts the quiet time after a start",
            paced.promise_within_the_quiet_time,
            (
                (leases, "follower_lease_s", broken.any_length),
                (guard, "follower_lease_s", broken.any_length),
            ),
        ),
        Rule(
            "A replica that is closed and opened again keeps quiet as after a start",
            paced.promise_outlives_a_rest,
            ((Turns, "_forget_follower_leases", broken.only_at_the_start),),
        ),
        Rule(
            "A closed link ends no follower lease",
            paced.closed_link_ends_no_promise,
            ((Voting, "expire_election_timeout", broken.end_follower_lease_too),),
        ),
        Rule(
            "A closed link ends the election timeout",
            paced.closed_link_ends_patience,
            ((Voting, "expire_election_timeout", nothing),),
        ),
        Rule(
            "Among regular peers a silent leader is replaced within 0.4 s",
            paced.silent_leader_is_replaced,
            ((timing, "BEATS_PER_ELECTION_TIMEOUT", 7),),
        ),
        Rule(
            "Of two candidates the worse gives way",
            paced.followers_do_not_split_the_vote,
            ((Voting, "give_way", nothing),),
        ),
        Rule(
            "A candidate that got no majority asks again soon",
            paced.refused_candidate_asks_again,
            ((voting, "FIRST_PAUSE_SHARE", 2),),
        ),
        Rule(
            "A follower does not count the time in which it did not run",
            paced.starved_followers_wait,
            ((Core, "excuse_silence", nothing),),
        ),
        Rule(
            "... nor does a leader step down for it",
            paced.starved_leader_stays,
            ((Core, "excuse_silence", nothing),),
        ),
        Rule(
            "A leader whose timers are usually late raises the election timeout",
            paced.crowded_leader_asks_for_patience,
            ((timing, "ELECTION_TIMEOUT_PER_LATENESS", 0),),
        ),
        Rule(
            "... and so does one that has had late answers",
            paced.late_answers_teach_patience,
            ((RaftTiming, "note_delay", nothing),),
        ),
        Rule(
            "A hang does not slow the next failover",
            paced.a_hang_teaches_nothing,
            ((RaftTiming, "note_delay", broken.any_delay),),
        ),
        Rule(
            "... nor does a slow start",
            paced.a_slow_start_teaches_nothing,
            ((RaftTiming, "_has_started", property(yes, nothing)),),
        ),
        Rule(
            "A leader sends heartbeats while it waits for its disk",
            paced.slow_disk_is_no_silence,
            ((Replica, "show_life", nothing),),
        ),
        Rule(
            "... also before the fsync has begun",
            paced.unsynced_record_delays_no_heartbeat,
            ((Turns, "_send_missed_heartbeats", nothing),),
        ),
        Rule(
            "... but not if the disk hangs",
            paced.hung_disk_is_silence,
            (broken.NEVER_HUNG,),
        ),
        Rule(
            "A message that is still arriving restarts the election timeout",
            paced.long_message_is_no_silence,
            ((Turns, "peer_is_sending", nothing),),
        ),
        Rule(
            "Followers of an older release get heartbeats as often as they expect",
            paced.older_release_gets_its_heartbeats,
            ((Leading, "is_timeout_honoured", yes),),
        ),
        Rule(
            "After a restart of all, the election begins when the quiet time ends",
            paced.restart_of_all,
            ((Core, "campaign", broken.only_eagerly),),
        ),
        Rule(
            "A successor stands as soon as it has applied what is committed",
            paced.successor_stands_at_once,
            ((Replica, "_tick", broken.tick_once),),
        ),
    ),
    "Log, disk and turn": (
        Rule(
            "Nothing that claims durability leaves before the fsync", by_chance="send before sync"
        ),
        Rule("... no ack either", by_chance="an ack before its fsync"),
        Rule("A core ticks only when all its records are durable", by_chance="tick before sync"),
        Rule(
            "A lone voter commits only what is on its disk",
            by_chance="a lone voter that does not wait for its disk",
        ),
        Rule(
            "Entries, votes and commits that arrive while a group's fsync runs wait for its end",
            groups.input_waits_for_the_fsync,
            ((Replica, "is_in_flight", NEVER_IN_FLIGHT),),
        ),
        Rule(
            "A leader's appends may leave before its own fsync: a crash then costs nothing",
            directed.early_appends_of_a_crashed_leader,
        ),
        Rule(
            "Terms, entries and truncations go through one ordered log",
            directed_elections.vote_before_its_sync,
            (broken.VOTE_WITH_NEXT_BATCH,),
        ),
        Rule(
            "A commit index never lies past the end of the log",
            groups.commit_beyond_the_end,
            ((Core, "_stand_on", broken.commit_past_the_end),),
        ),
        Rule(
            "After a restart a replica stands on its checkpoint",
            groups.restart_stands_on_the_checkpoint,
            ((Core, "_stand_on", nothing),),
        ),
        Rule(
            "What a newer release has committed is not applied, nor what follows it; log and vote go on to count",
            groups.unknown_command,
            ((pysyncobj_group, "_KNOWN_COMMANDS", frozenset(range(256))),),
        ),
        Rule(
            "An exception in a core or a machine ends that replica alone",
            test="tests/unit/raft/test_replica.py::test_a_failing_machine_ends_its_replica_and_no_other",
        ),
        Rule(
            "A proposal succeeded only if its own entry was applied",
            groups.outcome_of_what_was_overwritten,
            (
                (replica, "outcome_of", lambda *_: Outcome.COMMITTED),
                (Replica, "_fail_pending", nothing),
            ),
        ),
        Rule(
            "Damage before the last batch is refused, wherever it is",
            test="tests/simulation/raft/test_logs.py::test_a_flipped_bit_is_never_taken_for_data",
        ),
        Rule(
            "Damage in the last batch is a torn write only if it has no receipt",
            test="tests/simulation/raft/test_logs.py"
            "::test_rot_in_the_last_acknowledged_batch_keeps_its_node_down",
        ),
        Rule(
            "A start writes a last batch without a receipt again",
            by_chance="a last batch that is synced, but not written again",
        ),
        Rule(
            "Only the reviewed source of the core is run",
            test="tests/unit/raft/test_pysyncobj_group.py::test_any_other_source_is_refused",
        ),
    ),
    "Reads": (
        Rule(
            "A read waits for an entry of the leader's own term",
            by_chance="reads before an own entry",
        ),
        Rule(
            "ReadIndex needs the answer of a majority to a question asked after it",
            groups.barrier_of_a_deposed_leader,
            ((Leadership, "quorum_sequence", lambda *_: 1 << 62),),
        ),
        Rule(
            "A lease counts from the sending of what a majority answered",
            groups.lease_counts_from_the_sending,
            ((Progress, "record_ack", broken.ack_as_of_now),),
        ),
        Rule(
            "A lease is shorter than the follower lease, by the bound on clock drift",
            directed_elections.slow_leader_among_fast_followers,
            (broken.LEASE_WITHOUT_MARGIN,),
        ),
        Rule(
            "A lease ends when a transfer begins",
            directed.lease_ends_on_transfer,
            ((Leading, "is_lease_off", no),),
        ),
        Rule(
            "A follower lease outlives a suspension of its voter",
            directed_faults.suspended_voter,
            ((Voting, "leader_is_alive", no), NO_TIMEOUT),
        ),
        Rule(
            "Clocks go on while a process is suspended",
            test="tests/simulation/raft/test_rules.py::test_a_suspended_leader_needs_a_clock_that_goes_on",
        ),
    ),
    "Reads during a sync": SYNC_RULES,
    "The held log": (
        Rule(
            "Followers too keep what a member lacks, through restarts",
            held.outage_outlasts_the_leader,
            ((HeldLog, "recover", nothing),),
        ),
        Rule(
            "... and what a learner will need after its snapshot",
            held.one_snapshot_for_a_learner,
            ((Compaction, "_hold", lambda *_, **__: False),),
        ),
        Rule(
            "Entries leave the journal only when their file is durable",
            held.power_cut_at_each_step,
            (rewritten(Compaction, "checkpoint", "or not self._hold", "or self._hold"),),
        ),
        Rule(
            "A leader stays a few blocks ahead of what the follower has applied",
            held.slow_follower,
            ((catch_up, "WINDOW_BLOCKS", 1 << 30),),
        ),
        Rule(
            "A block that was lost on the way is sent again",
            held.lost_block,
            (rewritten(Leading, "_send_held", "catch_up.term is not None", "False"),),
        ),
        Rule(
            "A damaged file leads to a snapshot",
            held.damaged_file,
            ((held_format, "crc32", lambda data: 0),),
        ),
    ),
    "Snapshots and new groups": (
        Rule(
            "A tail stays only behind the snapshot's very entry",
            groups.snapshot_over_a_foreign_tail,
            ((GroupJournal, "reset", broken.keep_any_tail),),
        ),
        Rule(
            "A snapshot that is not newer than what is committed is not installed",
            groups.snapshot_that_is_not_newer,
            ((Replica, "wants_snapshot", yes),),
        ),
        Rule(
            "The term of a snapshot is adopted with it",
            directed_elections.snapshot_of_a_later_term,
            ((Voting, "reach_term", nothing),),
        ),
        Rule(
            "Logs begin above 1, so that a blank replica can only begin with a snapshot",
            groups.blank_replica_of_a_child_group,
            (
                (host, "SENTINEL_INDEX", BLANK_INDEX),
                (host, "SENTINEL_TERM", BLANK_TERM),
                (simulated_node, "SENTINEL_INDEX", BLANK_INDEX),
            ),
        ),
    ),
    "Members": (
        Rule(
            "A replica id lives on one disk: nobody else speaks for it",
            directed_faults.blank_replica_under_a_known_id,
            ((Routes, "accept", broken.from_any_node),),
        ),
        Rule(
            "Learners are not counted",
            groups.learners_do_not_count,
            (
                (voting, "voters_of", broken.everybody),
                (pysyncobj_group, "voters_of", broken.everybody),
                (pysyncobj_group, "learners_of", lambda _: ()),
            ),
        ),
        Rule(
            "One change at a time",
            groups.two_changes_at_once,
            ((Replica, "may_change_configuration", yes),),
        ),
        Rule(
            "To a new leader its whole log counts as a change",
            groups.change_of_a_new_leader,
            ((Replica, "_on_elected", nothing), (Leading, "is_readable", LEADS)),
        ),
        Rule(
            "One voter joins or leaves, out of the learners; the leader stays",
            test="tests/unit/raft/test_membership.py::test_what_may_follow",
        ),
        Rule(
            "In a joint configuration the two staying voters are a quorum",
            joint.staying_voters_suffice,
            ((voting, "counted_twice", lambda *_: ()),),
        ),
        Rule(
            "... and no other two are",
            joint.other_pairs_do_not_suffice,
            ((voting, "counted_twice", lambda each, own: tuple(each.joint - {own})[:1]),),
        ),
        Rule(
            "... and nothing follows its entry before that is applied",
            joint.longest_log_may_stand,
            (rewritten(Replica, "change_configuration", "self._joint_index = index", "pass"),),
        ),
        Rule(
            "Every quorum meets every quorum of the next configuration",
            test="tests/unit/raft/test_membership.py::test_quorums_of_successive_configurations_meet",
        ),
        Rule(
            "A committed change is durable before it is reported",
            directed_faults.told_of_a_removal,
            ((GroupJournal, "setRaftCommitIndex", broken.commit_with_next_batch),),
        ),
        Rule("Owners are notified of a promotion", directed.owners_are_notified_of_promotion),
    ),
}


def table() -> str:
    """Render the rules as a Markdown table."""
    lines = ["| Rule | Shown by |", "| --- | --- |"]
    for heading, rules in RULES.items():
        lines.append(f"| **{heading}** | |")
        lines += [f"| {rule.said} | {rule.shown_by} |" for rule in rules]
    return "\n".join(lines) + "\n"


def main(argv: list[str]) -> int:
    if argv == ["--write"]:
        before, _, rest = DOCUMENT.read_text().partition(BEGIN)
        DOCUMENT.write_text(before + BEGIN + table() + END + rest.partition(END)[2])
    else:
        print(table(), end="")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
