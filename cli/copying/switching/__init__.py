"""`quorate switch`: makes the tables that a replicator fills the written ones, and turns the following round.

The source is called the old side here, and the target the new side. The way back is a switch like any other.

    procedure.py     the steps, their order, and what a failure in each leaves behind; read it first
    fallback.py      the switch back while the side that is written is down
    rehearsal.py     what is tried and compared while the writers still run
    sameness.py      compares the tables' definitions and settings, up to the commit
    pause.py         what is waited for and checked while the writers are stopped
    journal.py       what the switch notes about its steps, and where a second run goes on (pure)
    quiet.py         decides whether the writers have stopped (pure)
    pairs.py         one table on both sides, with the replicators of both directions
    settings.py      checks permissions, and switches on the new stream
    time_to_live.py  keeps trying a time to live that the new side refuses for now
    late_writes.py   looks for writes that reach the old side after the switch
    stray_writes.py  goes on with that while the old side is followed back
    gate.py          holds the writes of the way back until that watch has looked
    own_writes.py    the marks by which the watch knows those writes
    suspects.py      judges the other writes
    clients.py       prompts, and the commands that stop and move the application
    options.py       what the user can ask
    parser.py        the flags
    running.py       from flags to exit code
"""
