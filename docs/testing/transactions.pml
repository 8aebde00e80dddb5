/* One transaction over three tables, for the model checker SPIN. Decision 0009 gives the reasons.
 *
 * A partition is one process, and each d_step is one entry of its log. A message is a flag that stays set, so it may
 * arrive at any later time, many times, or never. A router that dies is one that takes no further step. Tokens,
 * splits, reads and `quorate recover` are left out.
 *
 *     spin -run -DNOREDUCE transactions.pml                  # finds no error
 *     spin -DWITHOUT=FENCE -run -DNOREDUCE transactions.pml  # finds a transaction that is done in part
 */
#define FENCE   1   /* A partition is fenced before it reports. */
#define REPORT  2   /* A partition that is silent is not closed. */
#define SURVEY  3   /* A partition that is lost is closed only if no intent names it. */
#define FLOOR   4   /* A primary partition that forgets what it has given up keeps a floor. */
#define RECEIPT 5   /* Only a participant's own answer says that it has committed. */
#define DRAIN   6   /* A last backup waits for the table's intents. */
#ifndef WITHOUT
#define WITHOUT 0
#endif
#define MAX(a, b) (a > b -> a : b)
#define MIN(a, b) (a < b -> a : b)

/* The participants. An intent's number is also its time; 0 is no intent. */
byte intent[2], clock[2];
bool applied[2], deleting[2];
/* The primary. `committed` says that its own part is done, `decision` that it still knows the participants. */
bool committed, decision, given_up, fenced, lost, closed;
byte intent_time, floor_time;
/* The messages. Where they name an intent, they hold its number. */
bool DECIDE, FORGET, DONE[2];
byte PREPARED[2], COMMIT[2], CANCEL[2], ASK[2];
byte listed[2];   /* the intents that DECIDE names */

/* It has sent PREPARE to both participants. */
active proctype router() {
end: d_step { PREPARED[0] && PREPARED[1] -> listed[0] = PREPARED[0]; listed[1] = PREPARED[1] }
    if
    :: d_step { CANCEL[0] = listed[0]; CANCEL[1] = listed[1] }
    :: DECIDE = true;
end_commit: d_step { committed -> COMMIT[0] = listed[0]; COMMIT[1] = listed[1] }
end_forget: d_step { (DONE[0] || (WITHOUT == RECEIPT && deleting[0])) && DONE[1] -> FORGET = true }
    fi
}

/* Only a decision that lists this very intent commits it. What is not decided now never will be. */
inline answer(p) {
    if
    :: decision && ASK[p] == listed[p] -> COMMIT[p] = ASK[p]
    :: decision && ASK[p] != listed[p] -> CANCEL[p] = ASK[p]
    :: else -> given_up = true; intent_time = MAX(intent_time, ASK[p]); CANCEL[p] = ASK[p]
    fi
}

active proctype primary() provided (!closed && !lost) {
end: do
    /* The memory of requests keeps a second copy of DECIDE from being done. */
    :: d_step { DECIDE && !committed && !fenced && !given_up && MIN(listed[0], listed[1]) > floor_time ->
                committed = true; decision = true }
    :: d_step { ASK[0] -> answer(0) }
    :: d_step { ASK[1] -> answer(1) }
    /* It finishes the work of a router that has died. */
    :: d_step { decision -> COMMIT[0] = listed[0]; COMMIT[1] = listed[1] }
    :: d_step { FORGET || (DONE[0] && DONE[1]) -> decision = false }
    /* The record of a given-up transaction expires. */
    :: d_step { given_up -> floor_time = (WITHOUT == FLOOR -> 0 : MAX(floor_time, intent_time));
                given_up = false; intent_time = 0 }
    :: lost = true
    od
}

proctype participant(bit p) {
end: do
    /* PREPARE arrives. A late copy makes a second intent. */
    :: d_step { !intent[p] && clock[p] < 2 && !deleting[p] -> clock[p]++; intent[p] = clock[p]; PREPARED[p] = intent[p] }
    :: d_step { intent[p] && COMMIT[p] == intent[p] -> assert(committed && !applied[p]); applied[p] = true; intent[p] = 0 }
    :: d_step { COMMIT[p] && COMMIT[p] != intent[p] -> DONE[p] = true }
    :: d_step { intent[p] && CANCEL[p] == intent[p] -> intent[p] = 0 }
    /* The intent is old. If the catalog has no primary to ask, it is cancelled. */
    :: d_step { intent[p] && !closed -> ASK[p] = intent[p] }
    :: d_step { intent[p] && closed -> intent[p] = 0 }
    od
}

active proctype deletion_of_the_primary() {
end: if
    :: d_step { !lost -> fenced = (WITHOUT != FENCE) }
end_report: !lost && !decision
    :: lost;
end_first: !intent[0] || WITHOUT == SURVEY;
end_second: !intent[1] || WITHOUT == SURVEY
    :: WITHOUT == REPORT
    fi;
    closed = true
}

active proctype last_backup_of_a_participant() {
    bool has_part;
    deleting[0] = true;
end: d_step { !intent[0] || WITHOUT == DRAIN -> has_part = applied[0] }
    assert(has_part == committed)
}

/* Atomicity: from the decision on, each participant has done its part, or still has the intent to do it. */
#define KEEPS(p) (applied[p] || intent[p] == listed[p])
init {
    atomic { run participant(0); run participant(1) }
end: d_step { committed && !(KEEPS(0) && KEEPS(1)) -> assert(false) }
}
