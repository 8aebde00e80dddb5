/* One global table in three regions, for the model checker SPIN. Decision 0018 gives the reasons.
 *
 * A region has one partition, and each d_step is one change of its catalog or its items. A link that is cut is one
 * that takes no step. Clients, operators and faults do at most EVENTS things, of the kinds in ALLOWED, in any region
 * and at any time. Time has two values: up to the only horizon that is ever set, and after it. Splits, the heartbeats'
 * numbers, expiry, deletion protection, disassociation and clocks that are ahead are left out. A pass is one step.
 * Pushes appear only where they can do what a pass cannot: arrive late, or be refused.
 *
 *     spin -DALLOWED=DROP -run -DNOREDUCE global-tables.pml                   # finds no error
 *     spin -DALLOWED=DROP -DWITHOUT=HEIR -run -DNOREDUCE global-tables.pml    # finds that no table is left
 */
#define IDS        1   /* An order names a replica's id. */
#define OWN_WORD   2   /* A region does not take the others' word that it is whole. */
#define WHOLE      3   /* Only a whole replica is pulled from. */
#define STRANDED   4   /* A replica that loses its last source stays closed. */
#define HEIR       5   /* A dropped replica ends its writes only after another has said that it is ACTIVE. */
#define HAND_OVER  6   /* A replica goes only after another has pulled from it in the present epoch. */
#define NEW_EPOCH  7   /* Each end of writes begins an epoch that has never been before. */
#define KEEP       8   /* A region that hears that it is GONE keeps its table. */
#define ALL_PROVE  9   /* The horizon waits for every member. */
#define TOO_OLD    10  /* A replica that is complete only up to before the horizon gives nothing. */
#define NONE_FILLS 11  /* A replica does not become more complete while it takes another for FILLING. */
#define FLOOR      12  /* A new replica is only as complete as the least complete of its sources. */
#define HEARD      13  /* A replica pulls nothing from a source whose horizon it has not heard yet. */
#define NO_PEERS   14  /* A table whose other replicas have failed keeps its deletions. */
#define OLD_PULLS  15  /* A filled partition refuses a pulled item from before the horizon, */
#define OLD_PUSHES 16  /* and a pushed one. */
#define AT_ONCE    17  /* It does so from its first pass on, and not only once it has pulled from all members. */
#define LIVE_KEY   18  /* It does so also if it has an earlier deletion of the item. */
#define OLD_FEEDS  19  /* A partition that is not filled refuses a pushed item from before it began. */
#define SKIP       20  /* The sender of a refused push has a repair requested. */
#define FENCE      21  /* A partition that began empty beside a source serves no client until a pass has ended, */
#define NO_SOURCE  22  /* and answers no pull. */
#define LAST_FILL  23  /* It pulls even while its table is being deleted. */
#ifndef WITHOUT
#define WITHOUT 0
#endif
#define RULE(name, condition) (WITHOUT == name || (condition))

/* The kinds of events. Those from WRITE on happen once, and do not count among the EVENTS. */
#define CREATE       1
#define DROP         2
#define DELETE_TABLE 4
#define ABANDON      8     /* quorate regions abandon-changes */
#define REMOVE       16    /* quorate regions remove --force */
#define ACCEPT       32    /* quorate regions accept-loss */
#define RESTORE      64    /* A region goes back to its copy. That is of the start, unless COPY has replaced it. */
#define RESTORE_TWO  128   /* Regions 0 and 1 do so at once, which counts as two events. */
#define FOUND_ANEW   256
#define RECOVER      512   /* quorate recover begins the partition empty. */
#define WRITE        1024  /* A client writes a second item. */
#define SLOW_WRITE   2048  /* It does so under a clock that is behind the horizon's time, and the item is pushed. */
#define DELETE_ITEM  4096  /* A client deletes the first item, time passes, and the deletion may be forgotten. */
#define TAKE_NAME    8192  /* A client creates a regional table of that name. */
#define COPY         16384
#define LATE_ORDER   32768 /* A region's settings arrive at any later time. */
#define LATE_ITEM    65536 /* So does the first item, from a feed or in a page of a repair, */
#define LATE_EARLIER 131072 /* or a deletion from before it was written. */
#define SHORT_SPACE  262144 /* A replica without other members counts as complete, so that the horizon can move. */
#ifndef EVENTS
#define EVENTS 2
#endif
#ifndef RESTORES
#define RESTORES 1         /* of the events; at most 2, because an incarnation has two bits */
#endif
#ifndef REPLICAS
#define REPLICAS 3         /* at the start */
#endif

/* `State`, `Event` and `TRANSITIONS` of catalog/global_tables/members.py. A test compares them. */
#define FILLING 1
#define ACTIVE  2
#define STALE   3
#define DROPPED 4
#define LEAVING 5
#define FAILED  6
#define GONE    7
#define FILLED(s)        (s == FILLING -> ACTIVE : s)
#define NAME_TAKEN(s)    (s <= STALE -> FAILED : s)
#define FOUND_STALE(s)   (s <= ACTIVE -> STALE : s)
#define LOSS_ACCEPTED(s) (s == FILLING -> ACTIVE : (s == STALE -> GONE : s))
#define DROP_ORDERED(s)  (s <= STALE -> DROPPED : (s == FAILED -> GONE : s))
#define WRITES_ENDED(s)  (s == ACTIVE || s == DROPPED -> LEAVING : (s <= STALE -> GONE : s))
#define HANDED_OVER(s)   (s == LEAVING -> GONE : s)
#define DETACHED(s)      GONE

/* A member's entry is one byte, and 0 if the region has never had a replica. */
#define ENTRY(id, incarnation, state) ((id) * 32 + (incarnation) * 8 + state)
#define ID(e)          (e >> 5)
#define INCARNATION(e) (e >> 3 & 3)
#define STATE(e)       (e & 7)
#define RANK(e)        (ID(e) * 256 + (STATE(e) >= DROPPED -> STATE(e) * 32 : 0) + (e & 31))
#define IN_EPOCH(e)    (STATE(e) < DROPPED -> e & 248 | DROPPED : e)

/* What a region has of the table, and of the first item. A higher version of the item wins. */
#define NONE     0
#define GLOBAL   1
#define DELETING 2
#define REGIONAL 3
#define EARLIER  1   /* a deletion */
#define ITEM     2
#define DELETION 3

typedef Region {
    /* The shared settings. */
    byte member[3];
    byte requests;          /* for repairs, one bit each */
    bit horizon;
    /* The rest of the catalog. */
    unsigned table : 2;
    bit awaits_copy, has_heir;
    /* The items. `has_all` stands for those that were there at the start and never change. */
    unsigned item : 2;
    bit stored_late, has_write, has_all;
    /* What the partition has stored of its repairs. The sets have a bit for each source. */
    bit is_filled;
    bit awaits_items;       /* it was recovered empty; `awaits_copy` closes the partition of a new replica */
    bit is_complete;        /* up to the horizon's time; at first that is taken from its sources */
    bit is_proven;          /* it has pulled from all members that it knows, after the horizon's time */
    unsigned current : 3;   /* a pass of the present epoch has ended */
    unsigned recent : 3;    /* and it began after the horizon's time */
    /* Only for the assertions, and for WITHOUT. */
    bit saw_deletion;       /* it has stored the deletion, or was filled from a replica that saw it */
    bit is_new              /* it has not pulled from all members yet */
}
/* The regions, their copies, the settings that are under way, and an empty region. */
Region at[8];
#define UNDER_WAY 6
#define EMPTY     7
bit is_late;
byte last_id = 1, last_request = 2, events = EVENTS, restores = RESTORES;
int allowed = ALLOWED;
byte order_for, order_from, page_for, page_from, proven_in, copied;   /* each a BIT of a region, or 0 */
byte deleted_anew;   /* the regions in which a client has deleted the table since their restore */
byte writer, unsent; /* the region of a SLOW_WRITE, and those to which it has yet to push it */
bit is_write_old;    /* whether the second item's version is from before the horizon's time */
hidden byte i, was, heard;
hidden int epoch;

#define BIT(r)       (1 << (r))
#define OWN(r)       at[r].member[r]
#define SEES(r, p)   STATE(at[r].member[p])
#define LISTS(r, p)  (at[r].member[p] && SEES(r, p) < FAILED)
#define SOURCE(r, p) (SEES(r, p) == ACTIVE || SEES(r, p) == DROPPED || SEES(r, p) == LEAVING)
#define NAMES(r, p)  (LISTS(r, p) && ID(at[r].member[p]) == ID(OWN(p)))
#define SHARES(r)    (at[r].table == GLOBAL || at[r].table == DELETING)
#define SERVES(r)    (at[r].table == GLOBAL && !at[r].awaits_copy)
#define EPOCH(r)     (IN_EPOCH(at[r].member[0]) | IN_EPOCH(at[r].member[1]) << 8 | \
                      IN_EPOCH(at[r].member[2]) << 16 | at[r].requests << 24)
/* Whether `test(r, p)` holds for both other regions, or for one. */
#define BOTH(test)   (test(r, (r + 1) % 3) && test(r, (r + 2) % 3))
#define EITHER(test) (test(r, (r + 1) % 3) || test(r, (r + 2) % 3))
#define IS_OPEN(r)   (SERVES(r) && RULE(FENCE, !at[r].awaits_items))
#define WHEN(condition, action) if :: condition -> action :: else fi

/* ---- What must hold. SPIN names the assertion that fails. ---- */

hidden byte only_whole_replicas_serve, deleted_items_stay_deleted, one_order_deletes_one_table, a_table_is_left,
    last_writes_are_handed_over, only_old_copies_are_stale, members_end_alike, nothing_waits_for_ever,
    refusals_have_a_cause, up_to_date_is_true;
#define CHECK(name, condition) name = (condition); assert(name)
/* What has really happened. No rule reads it. */
byte drops[3], obeyed[3], restored, erased;
byte old_copies;   /* restores, and each time that a restored region takes itself for the only member and acts on it */
bit table_was_deleted, was_given_up, loss_was_accepted, write_may_be_lost;

inline open(r) {
    CHECK(only_whole_replicas_serve, at[r].has_all || loss_was_accepted);
    at[r].awaits_copy = false
}

inline store(r, version) {
    if
    :: version > at[r].item ->
       CHECK(deleted_items_stay_deleted, version != ITEM || !at[r].saw_deletion);
       at[r].item = version;
       WHEN(version == DELETION, at[r].saw_deletion = true; at[r].stored_late = is_late)
    :: else
    fi
}

inline take_items(to, from) {
    store(to, at[from].item);
    at[to].has_all = at[to].has_all | at[from].has_all;
    at[to].has_write = at[to].has_write | at[from].has_write
}

inline obey(r) {
    obeyed[r]++;
    CHECK(one_order_deletes_one_table, obeyed[r] <= drops[r] || (table_was_deleted && restored))
}

#define HAS_ALL(r, p)   at[p].has_all
#define HAS_WRITE(r, p) at[p].has_write
#define STAYS(r, p)     (at[p].table == GLOBAL && SEES(p, p) <= ACTIVE && !(restored & BIT(p)))
inline erase(r) {
    CHECK(a_table_is_left, EITHER(HAS_ALL) || table_was_deleted || restored);
    CHECK(last_writes_are_handed_over,
          !at[r].has_write || EITHER(HAS_WRITE) || !EITHER(STAYS) || write_may_be_lost || was_given_up);
    erased = erased | BIT(r);
    copy_table(r, EMPTY)
}

inline copy_table(to, from) {
    at[to].table = at[from].table; at[to].awaits_copy = at[from].awaits_copy; at[to].has_heir = at[from].has_heir;
    at[to].item = at[from].item; at[to].stored_late = at[from].stored_late; at[to].has_all = at[from].has_all;
    at[to].has_write = at[from].has_write; at[to].is_filled = at[from].is_filled; at[to].is_new = at[from].is_new;
    at[to].is_complete = at[from].is_complete; at[to].current = at[from].current; at[to].recent = at[from].recent;
    at[to].saw_deletion = at[from].saw_deletion; at[to].is_proven = at[from].is_proven;
    at[to].awaits_items = at[from].awaits_items;
    WHEN(page_for == BIT(to), page_for = 0; page_from = 0)
}

inline copy_settings(to, from) {
    for (i : 0 .. 2) { at[to].member[i] = at[from].member[i] }
    at[to].requests = at[from].requests; at[to].horizon = at[from].horizon
}

/* ---- The rules. ---- */

#define ADVANCE(r, p, event) at[r].member[p] = at[r].member[p] & 248 | event(SEES(r, p))
/* A step that may change a region's settings. In a new epoch, no earlier pass is current. */
#define CHANGE(condition, action) d_step { condition -> epoch = EPOCH(r); action; after_change(r) }
inline after_change(r) {
    WHEN(epoch != EPOCH(r), at[r].current = 0; at[r].recent = 0);
    /* Without a source, the items that a recovery has lost are given up. */
    WHEN(at[r].awaits_items && !(SHARES(r) && EITHER(SOURCE)), at[r].awaits_items = false; loss_was_accepted = true);
    /* The record of an ended replica has only its own entry and the live members. */
    WHEN(!SHARES(r), at[r].requests = 0; at[r].horizon = false; at[r].is_complete = false; at[r].is_proven = false;
         at[r].item = NONE; at[r].stored_late = false; at[r].saw_deletion = false;
         for (i : 0 .. 2) { WHEN(i != r && !LISTS(r, i), at[r].member[i] = 0) });
    skip
}

#define IS_ALONE(r) (!EITHER(LISTS))
inline act_alone(r) { WHEN(old_copies && restored & BIT(r) && IS_ALONE(r), old_copies++) }

inline create(r, p) {
    act_alone(r);
    last_id++;
    at[r].member[p] = ENTRY(last_id, 0, FILLING); at[r].is_proven = false
}
inline drop(r, p) { ADVANCE(r, p, DROP_ORDERED) }
inline after_restore(r) { proven_in = proven_in & ~BIT(r); deleted_anew = deleted_anew & ~BIT(r) }
inline begin_empty(r) { at[r].is_complete = is_late; at[r].is_new = (WITHOUT == AT_ONCE) }
/* A request's cause is the time, so a restored region never repeats one. */
inline request_repair(r) {
    WHEN(restored, last_request++);
    at[r].requests = at[r].requests | BIT((restored -> last_request : r))
}
inline abandon(r) { ADVANCE(r, r, DETACHED); erase(r) }
inline detach(r) { ADVANCE(r, r, DETACHED); at[r].table = REGIONAL; at[r].has_heir = false }

inline end_writes(r) {
    ADVANCE(r, r, WRITES_ENDED);
    at[r].table = DELETING; at[r].has_heir = false;
    WHEN(WITHOUT != NEW_EPOCH, request_repair(r))
}

inline answer(r, state) {
    assert(INCARNATION(OWN(r)) < 3);
    OWN(r) = ENTRY(ID(OWN(r)), INCARNATION(OWN(r)) + 1, state)
}

#if WITHOUT == IDS
#define SAID(p, k) (SEES(p, k) == DROPPED && LISTS(r, k) -> at[r].member[k] & 248 | DROPPED : at[p].member[k])
#else
#define SAID(p, k) at[p].member[k]
#endif
/* Region r merges the settings of p into its own. */
inline hear(r, p) {
    was = OWN(r);
    WHEN(!SHARES(r), copy_settings(r, EMPTY));
    for (i : 0 .. 2) {
        heard = SAID(p, i);
        WHEN(i != r && ID(heard) > ID(at[r].member[i]) && STATE(heard) < FAILED, at[r].is_proven = false);
        WHEN(RANK(heard) > RANK(at[r].member[i]), at[r].member[i] = heard)
    }
    at[r].requests = at[r].requests | at[p].requests;
    at[r].horizon = at[r].horizon | at[p].horizon;
    WHEN(OWN(r) != was, hear_of_itself(r))
}

inline hear_of_itself(r) {
    at[r].has_heir = false;
    if
    :: at[r].table == DELETING && ID(OWN(r)) > ID(was) ->
       if
       /* Two regions have created it at once, or a client has deleted the earlier replica after a restore.
        * It hands its writes over under the later id. */
       :: (INCARNATION(OWN(r)) == 0 || deleted_anew & BIT(r)) && LISTS(r, r) -> answer(r, LEAVING)
       :: else -> erase(r)
       fi
    :: at[r].table == NONE && deleted_anew & BIT(r) && INCARNATION(OWN(r)) -> ADVANCE(r, r, DETACHED)
    :: else
    fi;
    if
    :: at[r].table == NONE && SEES(r, r) <= STALE ->
       at[r].table = GLOBAL; at[r].awaits_copy = true; begin_empty(r);
       if
       :: WITHOUT == OWN_WORD && SEES(r, r) == ACTIVE -> open(r)
       :: else -> answer(r, FILLING)
       fi
    :: at[r].table == GLOBAL && SEES(r, r) <= STALE ->
       answer(r, (!at[r].awaits_copy -> ACTIVE : (STATE(was) == STALE -> STALE : FILLING)))
    :: at[r].table == GLOBAL && SEES(r, r) >= FAILED -> WHEN(WITHOUT == KEEP, obey(r)); detach(r)
    :: at[r].table == REGIONAL && SEES(r, r) <= STALE -> ADVANCE(r, r, NAME_TAKEN)
    :: else -> WHEN(!SHARES(r) && LISTS(r, r), ADVANCE(r, r, DETACHED))
    fi
}

#define IS_NEWS(p, k) (RANK(SAID(p, k)) > RANK(at[r].member[k]))
/* Whether the settings in `at[p]`, which are those of `speaker`, tell r anything. An ended member is not believed. */
#define TELLS(p, speaker) (!SHARES(r) -> IS_NEWS(p, r) : \
    (SEES(r, speaker) < FAILED || ID(at[r].member[speaker]) < ID(at[p].member[speaker])) && \
    (IS_NEWS(p, 0) || IS_NEWS(p, 1) || IS_NEWS(p, 2) || at[p].requests & ~at[r].requests || \
     at[p].horizon > at[r].horizon))
#define CALLS(r, p)  (SHARES(r) && LISTS(r, p))
#define NONE_STALE(r, p) (!at[r].horizon && !at[p].horizon || at[r].is_complete && at[p].is_complete)
#define PULLS(r)     (at[r].table == GLOBAL || at[r].table == DELETING && at[r].awaits_items && WITHOUT != LAST_FILL)
#define MAY_ASK(r, p) (PULLS(r) && SEES(r, r) != STALE && SHARES(p) && NAMES(p, r) && SOURCE(r, p) && NAMES(r, p) && \
                       RULE(WHOLE, !at[p].awaits_copy) && RULE(NO_SOURCE, !at[p].awaits_items) && \
                       RULE(TOO_OLD, NONE_STALE(r, p)) && RULE(HEARD, at[r].horizon >= at[p].horizon))
#define MAY_PULL     (MAY_ASK(r, p) && !(page_for == BIT(r) && page_from == BIT(p)))
/* Whether r takes no item from before the horizon under a key that has no live item. */
#define IS_SHUT(r)   (at[r].horizon && at[r].is_filled && !at[r].is_new)
#define LACKS_ITEM(r) (at[r].item == NONE || at[r].item == EARLIER && WITHOUT != LIVE_KEY)
#define REFUSES(r, p) (WITHOUT != OLD_PULLS && IS_SHUT(r) && (at[p].item == ITEM && LACKS_ITEM(r) || \
                       at[p].has_write > at[r].has_write && is_write_old || at[p].has_all > at[r].has_all))
#define REFUSES_PUSH(r) (at[r].is_filled -> WITHOUT != OLD_PUSHES && at[r].horizon : \
                         at[r].horizon || WITHOUT != OLD_FEEDS && at[r].is_complete)
#define DIFFERS      (at[p].item > at[r].item && !IS_FORGOTTEN || at[p].has_write > at[r].has_write || \
                      at[p].has_all > at[r].has_all)
/* Digests leave out a deletion whose version is below the horizon, as that of an expiry can be from the start. */
#define IS_FORGOTTEN (at[p].item != ITEM && at[r].item == NONE && at[r].horizon && at[r].is_filled)
#define COUNTS       (EPOCH(r) == EPOCH(p))
/* The model notes a pass only where a rule will read it, which saves states. */
#define NOTES_CURRENT ((SEES(r, p) >= DROPPED || (ALLOWED) & SLOW_WRITE) && !(at[r].current & BIT(p)) && COUNTS)
#define NOTES_RECENT  (is_late && !at[r].is_proven && !(at[r].recent & BIT(p)) && COUNTS)
#define HAS_PULLED(r, p) (!SOURCE(r, p) || at[r].current & BIT(p))
#define IS_RECENT(r, p)  (RULE(NONE_FILLS, SEES(r, p) != FILLING) && (!SOURCE(r, p) || at[r].recent & BIT(p)))
#define IS_DROPPED(r) (at[r].table == GLOBAL && SEES(r, r) >= DROPPED)

inline lower_floor(r, p) {
    WHEN(WITHOUT != FLOOR && !at[r].is_filled && !at[p].is_complete, at[r].is_complete = false)
}

/* What region r learns from region p. */
proctype link(byte r, p) {
end: do
    :: CHANGE((CALLS(r, p) || CALLS(p, r)) && TELLS(p, p), hear(r, p))
    :: CHANGE(order_for == BIT(r) && order_from == BIT(p), WHEN(TELLS(UNDER_WAY, p), hear(r, UNDER_WAY));
              copy_settings(UNDER_WAY, EMPTY); order_for = 0; order_from = 0)
    /* One pass of the repair. */
    :: d_step { MAY_PULL && !REFUSES(r, p) && (!at[r].is_filled || DIFFERS || NOTES_CURRENT || NOTES_RECENT) ->
                lower_floor(r, p);
                WHEN(DIFFERS, take_items(r, p));
                WHEN(!at[r].is_filled && at[p].saw_deletion, at[r].saw_deletion = true);
                at[r].is_filled = true; at[r].awaits_items = false;
                WHEN(NOTES_CURRENT, at[r].current = at[r].current | BIT(p));
                WHEN(NOTES_RECENT, at[r].recent = at[r].recent | BIT(p));
                WHEN(at[r].recent && BOTH(IS_RECENT),
                     at[r].is_complete = true; at[r].is_proven = true; at[r].is_new = false; at[r].recent = 0) }
    /* A push. */
    :: CHANGE(writer == BIT(r) && unsent & BIT(p), unsent = unsent - BIT(p);
              if
              :: !at[p].has_write && REFUSES_PUSH(p) -> WHEN(WITHOUT != SKIP, request_repair(r))
              :: else -> at[p].has_write = true
              fi)
    :: d_step { IS_DROPPED(r) && !at[r].has_heir && NAMES(r, p) &&
                RULE(HEIR, SERVES(p) && SEES(p, p) == ACTIVE) -> at[r].has_heir = true }
    :: CHANGE(at[r].table == DELETING && SERVES(p) && SEES(p, p) <= DROPPED &&
              RULE(HAND_OVER, at[p].current & BIT(r) && EPOCH(p) == EPOCH(r)), ADVANCE(r, r, HANDED_OVER); erase(r))
    od
}

#define IS_GONE(r, p)     (!at[r].member[p] || SEES(r, p) == GONE)
#define HAS_FAILED(r, p)  (SEES(r, p) == FAILED)
#define GOES_TOO(r, p)    (IS_GONE(r, p) || SEES(r, p) == LEAVING)
#define MAY_INHERIT(r, p) (SEES(r, p) == ACTIVE || SEES(r, p) == FILLING && !at[r].awaits_copy)
#define PROVES(r, p)      (!LISTS(r, p) || SEES(r, p) == STALE || \
                           SOURCE(r, p) && SHARES(p) && at[p].is_proven && EPOCH(p) == EPOCH(r))
#define IN_STEP(r, p)     (!LISTS(r, p) || SEES(r, p) == ACTIVE && at[r].current & BIT(p) && EPOCH(p) == EPOCH(r))

/* What region r does by itself. */
proctype region(byte r) {
end: do
    :: d_step { SEES(r, r) == FILLING && at[r].is_filled -> ADVANCE(r, r, FILLED); open(r) }
    :: d_step { SHARES(r) && at[r].horizon && !at[r].is_complete && (!at[r].awaits_copy || SEES(r, r) == FILLING) ->
                CHECK(only_old_copies_are_stale, restored || was_given_up);
                ADVANCE(r, r, FOUND_STALE); at[r].awaits_copy = true }
    :: CHANGE(at[r].has_heir, obey(r); end_writes(r))
    :: CHANGE(IS_DROPPED(r) && !EITHER(MAY_INHERIT) && (at[r].awaits_copy || BOTH(HAS_PULLED)), detach(r))
    :: CHANGE(at[r].table == GLOBAL && BOTH(IS_GONE), detach(r); WHEN(WITHOUT == STRANDED, open(r)))
    :: CHANGE(at[r].table == DELETING && (at[r].awaits_copy || !LISTS(r, r) || BOTH(GOES_TOO)), abandon(r))
    /* The admin gathers the proofs, and sets the horizon some time later. */
    :: d_step { SERVES(r) && !at[r].horizon && !proven_in && at[r].item == DELETION && !at[r].stored_late &&
                at[r].is_proven && RULE(ALL_PROVE, BOTH(PROVES)) -> proven_in = BIT(r) }
    :: d_step { proven_in == BIT(r) -> at[r].horizon = SHARES(r); proven_in = 0 }
    :: d_step { at[r].item == DELETION && (at[r].horizon && !at[r].stored_late ||
                WITHOUT == NO_PEERS && IS_ALONE(r) && EITHER(HAS_FAILED)) -> at[r].item = NONE }
    :: d_step { page_for == BIT(r) ->
                WHEN(at[r].table == GLOBAL && RULE(OLD_PULLS, !(IS_SHUT(r) && LACKS_ITEM(r))), store(r, ITEM));
                page_for = 0; page_from = 0 }
    /* What clients and operators are told. These steps are possible only if it is false. */
    :: d_step { IS_OPEN(r) && !at[r].has_all && !loss_was_accepted ->
                CHECK(only_whole_replicas_serve, false) }
    :: d_step { writer && IS_OPEN(r) && BOTH(IN_STEP) && !(unsent & BIT(r)) && !at[r].has_write ->
                CHECK(up_to_date_is_true, false) }
    od
}

/* A pass that stops at an old item is shown to the operator. */
#define STOPS(r, p)  (MAY_ASK(r, p) && REFUSES(r, p))
#define AGREES(r, p) (SEES(r, p) != ACTIVE || STOPS(r, p) || STOPS(p, r) || \
                      SERVES(p) && at[r].has_write == at[p].has_write && (at[r].item == ITEM) == (at[p].item == ITEM))
#define NEEDS_OPERATOR(r, p) (SEES(r, p) == STALE || SEES(r, p) == FAILED)
#define IS_NO_HEIR(r, p)     (GOES_TOO(r, p) || NEEDS_OPERATOR(r, p))
inline check_at_rest(r) {
    CHECK(members_end_alike, !SERVES(r) || BOTH(AGREES));
    CHECK(refusals_have_a_cause, !EITHER(STOPS) || old_copies > 1 || writer);
    CHECK(nothing_waits_for_ever, !SHARES(r) || SEES(r, r) == ACTIVE && !at[r].awaits_items || SEES(r, r) == STALE ||
          SEES(r, r) == FILLING && !EITHER(SOURCE) || at[r].table == DELETING && EITHER(NEEDS_OPERATOR))
}

/* ---- Clients, operators and faults. ---- */

/* The regions with a replica are alike at the start. So only region 0 needs to have the first event. */
#define MAY(kind) (allowed & kind && (r == 0 || events < EVENTS || allowed != (ALLOWED)))
#define RESERVED  ((ALLOWED) & (RESTORE | RESTORE_TWO | RECOVER) -> restores : 0)   /* events, for those to come */
#define EVENT(kind, condition, action) CHANGE(MAY(kind) && events > RESERVED && condition, events--; action)
#define ONCE(kind, condition, action)  d_step { MAY(kind) && condition -> allowed = allowed - kind; action }

inline restore(r, from) {
    events--; restores--; old_copies++; restored = restored | BIT(r); obeyed[r] = 0;
    write_may_be_lost = write_may_be_lost | at[r].has_write | at[from].has_write;
    copy_table(r, from); copy_settings(r, from); after_restore(r);
    /* A copy that can no longer be used is cleared, so that it does not tell equal states apart. */
    WHEN(!restores, allowed = allowed & ~COPY; copied = 0;
         for (was : 3 .. 5) { copy_table(was, EMPTY); copy_settings(was, EMPTY) });
    skip
}

inline recover(r) {
    events--; restores--; restored = restored | BIT(r);
    write_may_be_lost = write_may_be_lost | at[r].has_write;
    was = at[r].has_heir; copy_table(r, EMPTY); at[r].table = GLOBAL; at[r].has_heir = was;
    at[r].awaits_items = true; begin_empty(r); request_repair(r)
}

proctype events_between(byte r, p) {
end: do
    /* Two regions without a replica are alike too. */
    :: EVENT(CREATE, SERVES(r) && !LISTS(r, p) && (REPLICAS > 1 || p == 1 || events < EVENTS), create(r, p))
    :: EVENT(DROP, SERVES(r) && SEES(r, p) != DROP_ORDERED(SEES(r, p)) && SEES(r, p), drops[p]++; drop(r, p))
    /* A replica that is being deleted, and whose heirs have all failed, may get another. */
    :: EVENT(CREATE, at[r].table == DELETING && SEES(r, r) == LEAVING && !at[r].awaits_copy && !LISTS(r, p) &&
             EITHER(NEEDS_OPERATOR) && BOTH(IS_NO_HEIR), create(r, p))
    :: EVENT(REMOVE, SHARES(r) && LISTS(r, p), was_given_up = true; ADVANCE(r, p, DETACHED))
    :: ONCE(LATE_ORDER, CALLS(p, r) && TELLS(p, p),
            copy_settings(UNDER_WAY, p); order_for = BIT(r); order_from = BIT(p))
    :: ONCE(LATE_ITEM, MAY_PULL && at[p].item == ITEM && at[r].item != ITEM,
            lower_floor(r, p); page_for = BIT(r); page_from = BIT(p))
    od
}

#define KEEPS(r, p)   (SEES(r, p) == ACTIVE || SEES(r, p) == DROPPED)
#define IS_STALE_HEIR (at[r].table == GLOBAL && SEES(r, r) == STALE && EITHER(SOURCE) && !EITHER(KEEPS))
proctype events_in(byte r) {
end: do
    :: EVENT(DELETE_TABLE, at[r].table == GLOBAL && !IS_STALE_HEIR, table_was_deleted = true;
             deleted_anew = deleted_anew | restored & BIT(r); end_writes(r))
    :: EVENT(ABANDON, at[r].table == DELETING, was_given_up = true; abandon(r))
    :: d_step { MAY(RESTORE) && events && restores && (restores > 1 || !(copied & ~BIT(r))) -> restore(r, r + 3) }
    :: d_step { MAY(FOUND_ANEW) && events && restores -> restore(r, EMPTY) }
    :: d_step { MAY(RESTORE_TWO) && r == 0 && events > 1 && restores > 1 -> restore(0, 3); restore(1, 4) }
    :: CHANGE(MAY(RECOVER) && events && restores && SERVES(r), recover(r))
    :: ONCE(COPY, events && restores, copied = BIT(r); copy_table(r + 3, r); copy_settings(r + 3, r))
    :: ONCE(WRITE, IS_OPEN(r), at[r].has_write = true; is_write_old = !is_late;
            /* A restore can bring back a replica that has ended. Its writes reach nobody. */
            write_may_be_lost = (restored & erased & BIT(r)) != 0)
    :: ONCE(SLOW_WRITE, IS_OPEN(r), at[r].has_write = true; is_write_old = true; writer = BIT(r);
            unsent = (BIT(REPLICAS) - 1) & ~BIT(r))
    :: ONCE(DELETE_ITEM, IS_OPEN(r) && at[r].item == ITEM, store(r, DELETION))
    :: ONCE(SHORT_SPACE, SERVES(r) && EITHER(HAS_FAILED) && IS_ALONE(r) && is_late && !at[r].horizon,
            act_alone(r); at[r].is_complete = true; at[r].is_proven = true)
    :: ONCE(TAKE_NAME, at[r].table == NONE && SEES(0, r) == FILLING, at[r].table = REGIONAL)
    /* A stale heir ends as FAILED, so that the last whole replica goes on waiting. */
    :: EVENT(DELETE_TABLE, IS_STALE_HEIR, table_was_deleted = true; ADVANCE(r, r, NAME_TAKEN); erase(r))
    :: EVENT(ACCEPT, IS_STALE_HEIR,
             loss_was_accepted = true; ADVANCE(r, r, NAME_TAKEN); open(r); at[r].table = REGIONAL)
    :: EVENT(ACCEPT, at[r].table == GLOBAL && !IS_STALE_HEIR &&
             (SEES(r, r) == STALE || SEES(r, r) == FILLING && !EITHER(SOURCE)),
             loss_was_accepted = true; ADVANCE(r, r, LOSS_ACCEPTED); open(r); WHEN(!LISTS(r, r), detach(r)))
    :: EVENT(ACCEPT, SERVES(r) && at[r].awaits_items, loss_was_accepted = true; at[r].awaits_items = false)
    /* Only a replica of the start can be named in a feed that has the first item. */
    :: ONCE(LATE_ITEM, at[r].table == GLOBAL && ID(OWN(r)) == 1 && at[r].item < ITEM &&
            !(LACKS_ITEM(r) && REFUSES_PUSH(r)), store(r, ITEM))
    :: ONCE(LATE_EARLIER, at[r].table == GLOBAL && ID(OWN(r)) == 1 && at[r].item == NONE, store(r, EARLIER))
    od
}

init {
    byte r, p;
    atomic {
        for (r : 0 .. REPLICAS - 1) {
            for (p : 0 .. REPLICAS - 1) { at[r].member[p] = ENTRY(1, 1, ACTIVE) }
            at[r].table = GLOBAL; at[r].item = ITEM; at[r].has_all = true; at[r].is_filled = true;
            d_step { copy_table(r + 3, r); copy_settings(r + 3, r) }
        }
        for (r : 0 .. 2) {
            run region(r); run events_in(r);
            for (p : 0 .. 2) { WHEN(p != r, run link(r, p); run events_between(r, p)) }
        }
    }
end: do
    /* A deletion after the horizon's time would never be forgotten, so time passes only after the deletion. */
    :: d_step { (ALLOWED) & ~allowed & DELETE_ITEM && !is_late -> is_late = true }
    :: d_step { events && !copied -> events = 0 }
    /* No step is left, so all links have been mended for long enough. */
    :: timeout -> d_step { for (r : 0 .. 2) { check_at_rest(r) }; skip }; break
    od
}
