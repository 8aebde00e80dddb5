/* One global table in three regions, for the model checker SPIN. Decision 0094 gives the reasons.
 *
 * A region has one partition, and each d_step is one change of its catalog or its items. A link that is cut is one
 * that takes no step. Clients, operators and faults do at most EVENTS things, of the kinds in ALLOWED, in any region
 * and at any time. Time has two values: up to the only horizon that is ever set, and after it. Splits, the heartbeats'
 * numbers, expiry, deletion protection, disassociation, the clocks' errors and older regions are left out.
 *
 *     spin -DALLOWED=DROP -run -DNOREDUCE global-tables.pml                   # finds no error
 *     spin -DALLOWED=DROP -DWITHOUT=HEIR -run -DNOREDUCE global-tables.pml    # finds that no table is left
 *     spin -DALLOWED=DROP -DNAMES_ONLY -run -DNOREDUCE global-tables.pml      # so do the rules of release 0.17.5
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
#define NEWCOMER   13  /* A replica is complete only up to the creation of a member that it did not know. */
#define OLD_ITEMS  14  /* A feed's item from before the horizon is ignored. */
#define OLD_PAGES  15  /* A page that was asked for under an earlier horizon is ignored. */
#define HEARD      16  /* A replica pulls nothing from a source whose horizon it has not heard yet. */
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
#define WRITE        512   /* A client writes a second item. */
#define DELETE_ITEM  1024  /* A client deletes the first item, time passes, and the deletion may be forgotten. */
#define COPY         2048  
#define LATE_ORDER   4096  /* A region's settings arrive at any later time. */
#define LATE_ITEM    8192  /* So does the first item, from a feed or in a page of a repair. */
#ifndef EVENTS
#define EVENTS 2
#endif
#ifndef RESTORES
#define RESTORES 1         /* of the events; at most 2, because an incarnation has two bits */
#endif
#ifndef REPLICAS
#define REPLICAS 3         /* at the start */
#endif

/* `State`, `Event` and `TRANSITIONS` of datamodel/catalog/global_tables/members.py. A test compares them. */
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
#define ITEM     1
#define DELETION 2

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
    bit is_complete;        /* up to the horizon's time */
    bit is_floor;           /* `is_complete` is still that of its sources */
    bit is_proven;          /* it has pulled from all members that it knows, after the horizon's time */
    unsigned current : 3;   /* a pass of the present epoch has ended */
    unsigned recent : 3;    /* and it began after the horizon's time */
    bit saw_deletion        /* only for the assertions */
}
/* The regions, their copies, the settings that are under way, and an empty region. */
Region at[8];
#define UNDER_WAY 6
#define EMPTY     7
bit is_late;
byte last_id = 1, last_early_id = 1, last_request = 2, events = EVENTS, restores = RESTORES;
short allowed = ALLOWED;
byte order_for, order_from, page_for, page_from, proven_in, copied;   /* each a BIT of a region, or 0 */
byte deleted_anew;   /* the regions in which a client has deleted the table since their restore */
bit page_horizon;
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
#define WHEN(condition, action) if :: condition -> action :: else fi

/* ---- What must hold. SPIN names the assertion that fails. ---- */

hidden byte only_whole_replicas_serve, deleted_items_stay_deleted, one_order_deletes_one_table, a_table_is_left,
    last_writes_are_handed_over, only_old_copies_are_stale, members_end_alike, nothing_waits_for_ever;
#ifdef ONLY   /* -DONLY=name checks only that one. */
#define CHECK(name, condition) ONLY = true; name = (condition); assert(ONLY)
#else
#define CHECK(name, condition) name = (condition); assert(name)
#endif
/* What has really happened. No rule reads it. */
byte drops[3], obeyed[3], restored, erased;
bit table_was_deleted, was_given_up, loss_was_accepted, write_may_be_lost;

inline open(r) {
    CHECK(only_whole_replicas_serve, at[r].has_all || loss_was_accepted);
    at[r].awaits_copy = false
}

inline store(r, version) {
    if
    :: version > at[r].item ->
       CHECK(deleted_items_stay_deleted, version == DELETION || !at[r].saw_deletion);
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
    at[to].has_write = at[from].has_write; at[to].is_filled = at[from].is_filled; at[to].is_floor = at[from].is_floor;
    at[to].is_complete = at[from].is_complete; at[to].current = at[from].current; at[to].recent = at[from].recent;
    at[to].saw_deletion = at[from].saw_deletion; at[to].is_proven = at[from].is_proven;
    WHEN(page_for == BIT(to), page_for = 0; page_from = 0; page_horizon = 0)
}

inline copy_settings(to, from) {
    for (i : 0 .. 2) { at[to].member[i] = at[from].member[i] }
    at[to].requests = at[from].requests; at[to].horizon = at[from].horizon
}

#ifndef NAMES_ONLY
/* ---- The rules. ---- */

#define ADVANCE(r, p, event) at[r].member[p] = at[r].member[p] & 248 | event(SEES(r, p))
/* A step that may change a region's settings. In a new epoch, no earlier pass is current. */
#define CHANGE(condition, action) d_step { condition -> epoch = EPOCH(r); action; after_change(r) }
inline after_change(r) {
    WHEN(epoch != EPOCH(r), at[r].current = 0; at[r].recent = 0);
    /* The record of an ended replica has only its own entry and the live members. */
    WHEN(!SHARES(r), at[r].requests = 0; at[r].horizon = false; at[r].is_complete = false; at[r].is_proven = false;
         at[r].item = NONE; at[r].stored_late = false; at[r].saw_deletion = false;
         for (i : 0 .. 2) { WHEN(i != r && !LISTS(r, i), at[r].member[i] = 0) });
    skip
}

inline create(r, p) {
    last_id++;
    WHEN(!is_late, last_early_id = last_id);
    at[r].member[p] = ENTRY(last_id, 0, FILLING); at[r].is_proven = false
}
inline drop(r, p) { ADVANCE(r, p, DROP_ORDERED) }
inline after_restore(r) { proven_in = proven_in & ~BIT(r); deleted_anew = deleted_anew & ~BIT(r) }
inline abandon(r) { ADVANCE(r, r, DETACHED); erase(r) }
inline detach(r) { ADVANCE(r, r, DETACHED); at[r].table = REGIONAL; at[r].has_heir = false }

inline end_writes(r) {
    ADVANCE(r, r, WRITES_ENDED);
    at[r].table = DELETING; at[r].has_heir = false;
    /* The request's cause is the time, so a restored region never repeats one. */
    WHEN(restored, last_request++);
    WHEN(WITHOUT != NEW_EPOCH, at[r].requests = at[r].requests | BIT((restored -> last_request : r)))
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
        WHEN(i != r && ID(heard) > ID(at[r].member[i]) && STATE(heard) < FAILED, at[r].is_proven = false;
             WHEN(WITHOUT != NEWCOMER && ID(heard) <= last_early_id, at[r].is_complete = false));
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
       at[r].table = GLOBAL; at[r].awaits_copy = true; at[r].is_floor = true; at[r].is_complete = is_late;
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
#define NONE_STALE   (!at[r].horizon && !at[p].horizon || at[r].is_complete && at[p].is_complete)
#define MAY_PULL     (at[r].table == GLOBAL && SEES(r, r) != STALE && SHARES(p) && NAMES(p, r) && \
                      SOURCE(r, p) && NAMES(r, p) && RULE(WHOLE, !at[p].awaits_copy) && \
                      RULE(TOO_OLD, NONE_STALE) && RULE(HEARD, at[r].horizon >= at[p].horizon) && \
                      !(page_for == BIT(r) && page_from == BIT(p)))
#define DIFFERS      (at[p].item > at[r].item && !IS_FORGOTTEN || at[p].has_write > at[r].has_write || \
                      at[p].has_all > at[r].has_all)
/* Digests leave out a deletion whose version is below the horizon, as that of an expiry can be from the start. */
#define IS_FORGOTTEN (at[p].item == DELETION && at[r].item == NONE && at[r].horizon && at[r].is_filled)
#define COUNTS       (EPOCH(r) == EPOCH(p))
/* The model notes a pass only where a rule will read it, which saves states. */
#define NOTES_CURRENT (SEES(r, p) >= DROPPED && !(at[r].current & BIT(p)) && COUNTS)
#define NOTES_RECENT  (is_late && !at[r].is_proven && !(at[r].recent & BIT(p)) && COUNTS)
#define HAS_PULLED(r, p) (!SOURCE(r, p) || at[r].current & BIT(p))
#define IS_RECENT(r, p)  (RULE(NONE_FILLS, SEES(r, p) != FILLING) && (!SOURCE(r, p) || at[r].recent & BIT(p)))
#define IS_DROPPED(r) (at[r].table == GLOBAL && SEES(r, r) >= DROPPED)

inline lower_floor(r, p) {
    WHEN(WITHOUT != FLOOR && at[r].is_floor && (!at[r].is_filled || !at[p].is_complete),
         at[r].is_complete = at[p].is_complete)
}

/* What region r learns from region p. */
proctype link(byte r, p) {
end: do
    :: CHANGE((CALLS(r, p) || CALLS(p, r)) && TELLS(p, p), hear(r, p))
    :: CHANGE(order_for == BIT(r) && order_from == BIT(p), WHEN(TELLS(UNDER_WAY, p), hear(r, UNDER_WAY));
              copy_settings(UNDER_WAY, EMPTY); order_for = 0; order_from = 0)
    /* One pass of the repair. */
    :: d_step { MAY_PULL && (!at[r].is_filled || DIFFERS || NOTES_CURRENT || NOTES_RECENT) ->
                lower_floor(r, p);
                WHEN(DIFFERS, take_items(r, p));
                at[r].is_filled = true;
                WHEN(NOTES_CURRENT, at[r].current = at[r].current | BIT(p));
                WHEN(NOTES_RECENT, at[r].recent = at[r].recent | BIT(p));
                WHEN(at[r].recent && BOTH(IS_RECENT),
                     at[r].is_complete = true; at[r].is_proven = true; at[r].is_floor = false; at[r].recent = 0) }
    :: d_step { IS_DROPPED(r) && !at[r].has_heir && NAMES(r, p) &&
                RULE(HEIR, SERVES(p) && SEES(p, p) == ACTIVE) -> at[r].has_heir = true }
    :: CHANGE(at[r].table == DELETING && SERVES(p) && SEES(p, p) <= DROPPED &&
              RULE(HAND_OVER, at[p].current & BIT(r) && EPOCH(p) == EPOCH(r)), ADVANCE(r, r, HANDED_OVER); erase(r))
    od
}

#define IS_GONE(r, p)     (!at[r].member[p] || SEES(r, p) == GONE)
#define GOES_TOO(r, p)    (IS_GONE(r, p) || SEES(r, p) == LEAVING)
#define MAY_INHERIT(r, p) (SEES(r, p) == ACTIVE || SEES(r, p) == FILLING && !at[r].awaits_copy)
#define PROVES(r, p)      (!LISTS(r, p) || SEES(r, p) == STALE || \
                           SOURCE(r, p) && SHARES(p) && at[p].is_proven && EPOCH(p) == EPOCH(r))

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
    :: d_step { at[r].horizon && at[r].item == DELETION && !at[r].stored_late -> at[r].item = NONE }
    :: d_step { page_for == BIT(r) ->
                WHEN(at[r].table == GLOBAL && RULE(OLD_PAGES, page_horizon == at[r].horizon), store(r, ITEM));
                page_for = 0; page_from = 0; page_horizon = 0 }
    od
}

#define AGREES(r, p) (SEES(r, p) != ACTIVE || SERVES(p) && at[r].has_write == at[p].has_write && \
                      (at[r].item == ITEM) == (at[p].item == ITEM))
#define NEEDS_OPERATOR(r, p) (SEES(r, p) == STALE || SEES(r, p) == FAILED)
#define IS_NO_HEIR(r, p)     (GOES_TOO(r, p) || NEEDS_OPERATOR(r, p))
inline check_at_rest(r) {
    CHECK(members_end_alike, !SERVES(r) || BOTH(AGREES));
    CHECK(nothing_waits_for_ever, !SHARES(r) || SEES(r, r) == ACTIVE || SEES(r, r) == STALE ||
          SEES(r, r) == FILLING && !EITHER(SOURCE) || at[r].table == DELETING && EITHER(NEEDS_OPERATOR))
}

#else
/* ---- The rules of release 0.17.5: a replica is a region's name, and a sender remembers what it has copied. ---- */

byte to_tell[3], to_copy[3], unswept;   /* sets of regions */
#define CHANGE(condition, action) d_step { condition -> action }
#define OTHERS(r) (7 - BIT(r))
#define PEERS(r)  ((LISTS(r, 0) | LISTS(r, 1) << 1 | LISTS(r, 2) << 2) & OTHERS(r))

inline create(r, k) { at[r].member[k] = ACTIVE; to_copy[r] = to_copy[r] | BIT(k); to_tell[r] = PEERS(r) }
inline drop(r, k) { at[r].member[k] = DROPPED; to_tell[r] = PEERS(r) }
inline end_writes(r) { at[r].table = DELETING; OWN(r) = DROPPED; to_tell[r] = PEERS(r) }
inline abandon(r) { erase(r); copy_settings(r, EMPTY); to_tell[r] = 0; to_copy[r] = 0 }
inline after_restore(r) { unswept = unswept | BIT(r); to_copy[r] = PEERS(r) }
inline check_at_rest(r) { skip }

/* What region r does to region p. */
proctype link(byte r, p) {
end: do
    :: d_step { to_tell[r] & BIT(p) ->
                to_tell[r] = to_tell[r] - BIT(p);
                WHEN(SEES(r, p) == DROPPED && at[p].table == GLOBAL, obey(p); end_writes(p));
                WHEN(SEES(r, p) == ACTIVE && at[p].table == NONE && at[r].table == GLOBAL,
                     at[p].table = GLOBAL; at[p].awaits_copy = true; OWN(p) = ACTIVE);
                for (i : 0 .. 2) {
                    WHEN(at[p].table == GLOBAL && SEES(r, i) == ACTIVE && !SEES(p, i), create(p, i));
                    WHEN(at[p].table == GLOBAL && SEES(r, i) == DROPPED && SEES(p, i) == ACTIVE, drop(p, i))
                }
                skip }
    :: d_step { SEES(r, p) == DROPPED && !to_tell[r] && at[p].table == NONE -> at[r].member[p] = 0 }
    :: d_step { to_copy[r] & BIT(p) && SERVES(r) && !(unswept & BIT(r)) && at[p].table == GLOBAL ->
                to_copy[r] = to_copy[r] - BIT(p); take_items(p, r); open(p) }
    :: d_step { LISTS(r, p) && at[r].item == DELETION && at[p].item == ITEM -> store(p, DELETION) }
    od
}

#define COPIES(r, p)     (to_copy[p] & BIT(r))
#define IS_SOURCE(r, p)  (SERVES(p) && SEES(p, r) == ACTIVE)
#define HAS_PASSED(r, p) (!LISTS(r, p) || at[p].item != ITEM)
#define DISOWNS(r, p)    (LISTS(p, r) && at[p].item != ITEM)
proctype region(byte r) {
end: do
    /* That release also opened a replica that had no source left. That was intended, so it is left out. */
    :: d_step { at[r].table == GLOBAL && at[r].awaits_copy && !EITHER(COPIES) && EITHER(IS_SOURCE) -> open(r) }
    :: d_step { at[r].table == DELETING && !to_tell[r] -> abandon(r) }
    :: d_step { at[r].item == DELETION && BOTH(HAS_PASSED) -> at[r].item = NONE }
    /* The sweep after a restore asks only the regions that still list this one. */
    :: d_step { unswept & BIT(r) -> unswept = unswept - BIT(r); WHEN(EITHER(DISOWNS), store(r, DELETION)) }
    od
}
#endif

/* ---- Clients, operators and faults. ---- */

/* The regions with a replica are alike at the start. So only region 0 needs to have the first event. */
#define MAY(kind) (allowed & kind && (r == 0 || events < EVENTS || allowed != (ALLOWED)))
#define RESERVED  ((ALLOWED) & (RESTORE | RESTORE_TWO) -> restores : 0)   /* events, for the restores to come */
#define EVENT(kind, condition, action) CHANGE(MAY(kind) && events > RESERVED && condition, events--; action)
#define ONCE(kind, condition, action)  d_step { MAY(kind) && condition -> allowed = allowed - kind; action }

inline restore(r, from) {
    events--; restores--; restored = restored | BIT(r); obeyed[r] = 0;
    write_may_be_lost = write_may_be_lost | at[r].has_write | at[from].has_write;
    copy_table(r, from); copy_settings(r, from); after_restore(r);
    /* A copy that can no longer be used is cleared, so that it does not tell equal states apart. */
    WHEN(!restores, allowed = allowed & ~COPY; copied = 0;
         for (was : 3 .. 5) { copy_table(was, EMPTY); copy_settings(was, EMPTY) });
    skip
}

proctype events_between(byte r, p) {
end: do
    :: EVENT(CREATE, SERVES(r) && !LISTS(r, p), create(r, p))
    :: EVENT(DROP, SERVES(r) && SEES(r, p) != DROP_ORDERED(SEES(r, p)) && SEES(r, p), drops[p]++; drop(r, p))
#ifndef NAMES_ONLY
    /* A replica that is being deleted, and whose heirs have all failed, may get another. */
    :: EVENT(CREATE, at[r].table == DELETING && SEES(r, r) == LEAVING && !at[r].awaits_copy && !LISTS(r, p) &&
             EITHER(NEEDS_OPERATOR) && BOTH(IS_NO_HEIR), create(r, p))
    :: EVENT(REMOVE, SHARES(r) && LISTS(r, p), was_given_up = true; ADVANCE(r, p, DETACHED))
    :: ONCE(LATE_ORDER, CALLS(p, r) && TELLS(p, p),
            copy_settings(UNDER_WAY, p); order_for = BIT(r); order_from = BIT(p))
    :: ONCE(LATE_ITEM, MAY_PULL && at[p].item == ITEM && at[r].item != ITEM,
            lower_floor(r, p); page_for = BIT(r); page_from = BIT(p); page_horizon = at[r].horizon)
#endif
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
    :: ONCE(COPY, events && restores, copied = BIT(r); copy_table(r + 3, r); copy_settings(r + 3, r))
    :: ONCE(WRITE, SERVES(r), at[r].has_write = true;
            /* A restore can bring back a replica that has ended. Its writes reach nobody. */
            write_may_be_lost = (restored & erased & BIT(r)) != 0)
    :: ONCE(DELETE_ITEM, SERVES(r) && at[r].item == ITEM, store(r, DELETION))
#ifndef NAMES_ONLY
    /* A stale heir ends as FAILED, so that the last whole replica goes on waiting. */
    :: EVENT(DELETE_TABLE, IS_STALE_HEIR, table_was_deleted = true; ADVANCE(r, r, NAME_TAKEN); erase(r))
    :: EVENT(ACCEPT, IS_STALE_HEIR,
             loss_was_accepted = true; ADVANCE(r, r, NAME_TAKEN); open(r); at[r].table = REGIONAL)
    :: EVENT(ACCEPT, at[r].table == GLOBAL && !IS_STALE_HEIR &&
             (SEES(r, r) == STALE || SEES(r, r) == FILLING && !EITHER(SOURCE)),
             loss_was_accepted = true; ADVANCE(r, r, LOSS_ACCEPTED); open(r); WHEN(!LISTS(r, r), detach(r)))
    /* Only a replica of the start can be named in a feed that has the first item. */
    :: ONCE(LATE_ITEM, at[r].table == GLOBAL && ID(OWN(r)) == 1 && at[r].item == NONE &&
            RULE(OLD_ITEMS, !at[r].horizon && !at[r].is_complete), store(r, ITEM))
#endif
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
