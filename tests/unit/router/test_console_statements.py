"""The place and the cause that the console gives for a mistake in PartiQL."""

import random

import pytest

from router.services.console.statements import equalities_of, find_mistake

RIGHT = [
    "SELECT a , b . c FROM t . i WHERE a = 'x' AND b BETWEEN 1 AND 2 OR size ( c ) > 1 ORDER BY b DESC ;",
    "UPDATE t SET a = 1 , b = [ 1 , 2 ] REMOVE c WHERE a IS NOT MISSING RETURNING ALL NEW *",
    "INSERT INTO t VALUE { 'a' : 1 , 'b' : << 'x' >> }",
    'DELETE FROM "t" WHERE "count" IN ( 1 , 2 )',
]
# ^ marks the place.
MISTAKES = {
    "^SELEC * FROM t": "there is no statement SELEC. Did you mean SELECT?",
    "^SHOW TABLES": "there is no statement SHOW. PartiQL has",
    "^-- nothing": "there is no statement, only a comment",
    "^INSERT t VALUE {}": "INTO must follow",
    "INSERT INTO t (a, b) ^VALUES (1, 2)": "write VALUE",
    "INSERT INTO t VALUE {'a': 1 ^'b': 2}": "a comma is missing before 'b'",
    "SELECT a ^FORM t": "Did you mean FROM?",
    "SELECT * FROM t ^ODER BY a": "Did you mean ORDER?",
    "SELECT * FROM t\r\nWHERE a = '\n'\n  ^ADN b = 1 ADN c = 1": "Did you mean AND?",
    "SELECT * FROM t WHERE a BETWEEN 1 ^ADN 2": "Did you mean AND?",
    "UPDATE t ^SETT a = 1 WHERE b = 1": "Did you mean SET?",
    "SELECT * FROM t ^a = 1": "WHERE is missing before a",
    "SELECT * FROM t WHERE a = 1 ^ann = 2": "AND is missing before ann",
    "SELECT * FROM t WHERE a =^= 1": "= cannot stand here.",
    "SELECT * FROM t WHERE a = ^AND b = 1": "AND cannot stand here.",
    "SELECT * FROM t ^x": "x cannot stand here.",
    "SELECT * FROM t ^x WHERE x.a = 1": "x cannot stand here.",
    "SELECT a ^AS b FROM t": "no aliases",
    "SELECT * FROM t ^JOIN u ON a = b": "no joins",
    "SELECT ^user, date FROM t": "user is a reserved word",
    "SELECT * FROM t WHERE ^count = 1": "count is a reserved word",
    "SELECT a, ^sum(b) FROM t GROUP BY a": "no aggregates such as SUM",
    "SELECT * FROM t WHERE (a = 1^": "ends too early, after 1",
    "SELECT * FROM t; ^SELECT * FROM u": "one at a time",
}


@pytest.mark.parametrize(("marked", "cause"), MISTAKES.items())
def test_a_mistake_has_its_place_and_its_cause(marked, cause):
    mistake = find_mistake(marked.replace("^", ""))
    assert (mistake.offset, cause in mistake.cause) == (marked.index("^"), True), mistake


def test_a_right_statement_has_none_and_any_text_gets_an_answer():
    assert [find_mistake(text) for text in RIGHT] == [None] * len(RIGHT)
    chance, words = random.Random(1), " ".join([*RIGHT, "values count @ 1e 1. \n '"]).split(" ")
    for _ in range(1000):
        changed = chance.choice(RIGHT).split()
        start = chance.randrange(len(changed))
        changed[start : start + chance.choice((0, 1, 99))] = chance.sample(
            words, chance.randrange(3)
        )
        text = chance.choice((" ", " ", "")).join(changed)
        mistake = find_mistake(text)
        assert mistake is None or 0 <= mistake.offset <= len(text)
        assert all(len(value) == 1 for value in equalities_of(text).values())


def test_only_equalities_that_must_hold_are_returned():
    text = (
        "UPDATE t SET x = 1 WHERE a = 'it''s' AND (-1 = b AND c > 2) AND (d = 1 OR d = 2) AND e = f"
    )
    assert equalities_of(text) == {"a": {"S": "it's"}, "b": {"N": "-1"}}
