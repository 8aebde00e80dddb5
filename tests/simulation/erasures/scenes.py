"""Directed scripts for `stage.play`. Its checks judge every step."""

ADA, UNSENT, OTHER = "t0#0", "t0#1", "t1#0"


def away(stage):
    table = stage.shared
    for key in (ADA, OTHER):
        stage.put(table, "b", key)
    before = stage.back_up(table, "a")
    stage.part()
    stage.put(table, "b", UNSENT)
    assert stage.erase(table, "a", "t0#") == 4
    stage.put(table, "a", ADA)
    later = stage.back_up(table, "a"), stage.point(table, "a")
    stage.update(table, "b", ADA)  # the newest version, and built on the erased item
    unaware = stage.back_up(table, "b")
    stage.meet()
    assert [sorted(each.items) for each in (before, *later, unaware)] == [
        [OTHER],
        [ADA, OTHER],
        [ADA, OTHER],
        [OTHER],
    ]
    assert table.items["b"][ADA] == later[0].items[ADA]
    for moment in list(stage.history.moments):
        stage.check_moment(moment)


def set_back(writer, *, restarts=False):
    def script(stage):
        table = stage.shared
        for key in (ADA, OTHER):
            stage.put(table, "a", key)

        def erase():
            assert stage.erase(table, "a", ADA) == 0
            stage.put(table, writer, ADA)

        stage.set_back(erase, ADA, restarts=restarts)
        stage.scene.until(lambda: stage.is_called_free("a"), "not-erased")
        stage.update(table, "b", ADA)
        assert len(table.items["a"][ADA]) == 2
        for moment in list(stage.history.moments):
            stage.check_moment(moment)

    return script


def name_used_again(stage):
    """A key is erased from a table that only has the name of a deleted one, whose backup must keep it."""
    stage.put(stage.shared, "a", ADA)
    former = stage.copy(stage.shared, "first")
    stage.drop(former)
    stage.erase(stage.copy(stage.shared, "first"), "a", ADA)
    for moment in list(stage.history.moments):
        stage.check_moment(moment)


def ancestor_written_after_the_fork(stage):
    """An erasure covers an ancestor only up to the backup from which its table was restored."""
    stage.put(stage.shared, "a", ADA)
    source = stage.copy(stage.shared, "first")
    successor = stage.restore(stage.back_up(source, "a"), "second")
    stage.update(source, "a", ADA)
    stage.drop(source)
    stage.erase(successor, "a", ADA, [source])
    for moment in list(stage.history.moments):
        stage.check_moment(moment)
