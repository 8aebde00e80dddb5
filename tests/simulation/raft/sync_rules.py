"""The part of `rules.py` that says what goes on during a sync, and what does not."""

from math import inf

from raft import turns
from raft.guard import Guard
from raft.journal import GroupJournal
from raft.turns import Turns
from raft.voting import Voting
from tests.simulation.patching import no, nothing, rewritten, yes
from tests.simulation.raft import broken
from tests.simulation.raft.rule import Rule
from tests.simulation.raft.scenarios import directed_syncs as syncs

SYNC_RULES = (
    Rule(
        "A leader takes its lease from acks during its own sync, and commits nothing",
        syncs.leader_syncs,
        (rewritten(Turns, "_receive_during_sync", "guard.take_lease(message)", "False"),),
    ),
    Rule(
        "... but has none without acks",
        syncs.lease_needs_acks_during_a_sync,
        (broken.LEASE_WHILE_SYNCING,),
    ),
    Rule(
        "Followers grant leases during their syncs",
        syncs.all_sync,
        ((Guard, "grant_lease", no),),
    ),
    Rule(
        "... also for appends with entries, once the sync is slow",
        syncs.followers_sync_under_writes,
        ((turns, "SLOW_SYNC_S", inf),),
    ),
    Rule(
        "... and while their entries wait for the next sync",
        syncs.followers_wait_for_another_sync,
        (rewritten(Turns, "receive", "not replica.journal.is_durable", "False"),),
    ),
    Rule(
        "... with an ack that claims no entry",
        syncs.followers_sync_under_writes,
        ((Guard, "grant_lease", broken.grant_with_success),),
    ),
    Rule(
        "... only to the leader of their own term",
        syncs.no_lease_for_a_deposed_leader,
        ((Guard, "grant_lease", broken.grant_to_any_term),),
    ),
    Rule(
        "... and only when that term is durable",
        syncs.no_lease_before_the_term_is_durable,
        ((GroupJournal, "is_term_durable", property(yes)),),
    ),
    Rule(
        "Such a lease binds against a vote request that came before it",
        syncs.vote_request_waits_behind_a_lease,
        (broken.ACK_WITHOUT_LEASE,),
    ),
    Rule(
        "... and through a power cut in that sync",
        syncs.restart_during_a_sync,
        ((Voting, "is_quiet", no),),
    ),
    Rule(
        "Leases go on while a group is rewritten to free a segment",
        syncs.rewritten_group,
        (
            rewritten(
                GroupJournal,
                "write_base",
                "._touch()",
                "._touch(); self.term_batch = self.last_batch",
            ),
        ),
    ),
    Rule(
        "... and while the commit of a change of members is synced",
        syncs.change_of_members_syncs,
        (rewritten(Guard, "take_sendable", "not _speaks_of_log(m)", "False"),),
    ),
    Rule(
        "ReadIndex waits for no sync",
        syncs.read_index_during_syncs,
        ((Turns, "_serve_reads_during_sync", nothing),),
    ),
    Rule(
        "... nor for one that begins just after its heartbeat has arrived",
        syncs.read_index_beside_an_entry,
        (rewritten(Guard, "acknowledge", "kind == ACK_RECEIVED", "False"),),
    ),
    Rule(
        "Reads do not keep a leader whose disk hangs",
        syncs.reads_keep_no_hung_leader,
        (broken.NEVER_HUNG,),
    ),
    Rule(
        "Followers whose disks hang grant no more leases",
        syncs.hung_followers_are_silent,
        (broken.NEVER_HUNG,),
    ),
)
