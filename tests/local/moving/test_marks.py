"""A staging table's mark: who leaves it, what it allows and forbids, and when it counts for nothing."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

import pytest

from cli.copying import tables as copying
from cli.main import main
from datamodel.copy_marks import TAG
from tests.conformance.tables import create_request
from tests.local.backups.test_copy_command import apply, own_environment, write_export  # noqa: F401
from tests.local.moving.test_protections import SWITCH, policy, servers, sides  # noqa: F401
from tests.local.moving.test_reshaping import after_first_write, server, tables  # noqa: F401

# ruff: noqa: F811 - the fixtures

MASK = "return item | {'g': 'masked'} if item['n'] < 18 else None"


def table_of(client, name="orders"):
    return client.describe_table(TableName=name)["Table"]


def mark_of(client, name="orders"):
    tags = client.list_tags_of_resource(ResourceArn=table_of(client, name)["TableArn"])["Tags"]
    return {each["Key"]: each["Value"] for each in tags}.get(TAG)


def unmark(client):
    client.untag_resource(ResourceArn=table_of(client)["TableArn"], TagKeys=[TAG])


def run(tables, capsys, *words, is_exchanged=False):
    source, target = (tables.source, tables.target)[:: -1 if is_exchanged else 1]
    code = main([*words, "--from", source.endpoint, "--to", target.endpoint])
    return code, "".join(capsys.readouterr())


@pytest.mark.parametrize(
    ("words", "body", "kind"),
    [
        ((), None, None),
        (("--filter-expression=attribute_exists(n)",), None, None),
        (("--replace",), None, "unmasked"),
        ((), MASK, "masked"),
        (("--replace",), MASK, "masked"),
    ],
)
def test_only_replace_and_transform_leave_a_mark(tables, words, body, kind):
    assert tables.copy(*words, body=body) == 0
    ids = " ".join(table_of(each)["TableId"] for each in (tables.old, tables.new))
    assert mark_of(tables.new) == (kind and f"1 {kind} {ids}")
    assert tables.copy("--replace", body=MASK) == (0 if kind else 1)
    tables.put(50, tables.new)  # the API does not look at it


def test_another_table_is_counted_and_needs_its_own_id(tables):
    """A staging table of 1.0.0rc2 is such a table, and so is one whose tag Terraform has removed."""
    assert tables.copy() == 0
    tables.put(50, tables.new)
    tables.new.delete_item(TableName="orders", Key={"pk": {"S": "0"}})
    before, own = tables.items(), table_of(tables.new)["TableId"]
    for words in ((), ("--overwrite", table_of(tables.old)["TableId"])):
        assert tables.copy("--replace", *words, body=MASK) == 1
        assert "would replace 17 and delete 3 of its 20 items" in tables.err
        assert f"give --overwrite {own}" in tables.err
    assert tables.copy("--into-existing", body=MASK) == 1
    assert "would replace 17 and delete 0 of its 20 items" in tables.err
    assert tables.copy("--replace", "--dry-run") == 0
    assert "would replace 19 and delete 1 of its 20 items" in tables.out
    assert f"needs --overwrite {own}" in tables.out
    assert (tables.items(), mark_of(tables.new)) == (before, None)

    tables.copy("--into-existing", "--overwrite", own, body=MASK)
    assert tables.items() != before
    assert mark_of(tables.new) is None, "it has kept items of its own"
    assert tables.copy("--replace", "--overwrite", own, body=MASK) == 0
    assert "would replace 18 and delete 3 of its 21 items" in tables.err
    assert tables.copy("--replace", body=MASK) == 0
    assert [each["g"]["S"] for each in tables.items()] == ["masked"] * 18


def test_a_plain_copy_resumes_but_needs_the_id_with_the_sides_exchanged(tables, capsys):
    assert tables.copy() == 0
    for words in ((), ("--no-count",)):
        tables.new.delete_item(TableName="orders", Key={"pk": {"S": "0"}})
        assert tables.copy("--into-existing", "--dry-run", *words) == 0
        assert "--overwrite" not in tables.out
        assert tables.copy("--into-existing", *words) == 0
    # Only its age tells a source that has since lost an item from an unfinished copy.
    tables.old.delete_item(TableName="orders", Key={"pk": {"S": "0"}})
    before, own = tables.items(tables.source), table_of(tables.old)["TableId"]
    for words in (
        (),
        ("--no-count",),
        ("--overwrite", table_of(tables.new)["TableId"]),
        ("--follow", "--enable-stream", "--plan"),
    ):
        code, said = run(tables, capsys, "copy", "--into-existing", *words, is_exchanged=True)
        assert (code, f"give --overwrite {own}" in said) == (1, True), (words, said)
    assert tables.items(tables.source) == before
    for words in (("--follow", "--enable-stream", "--plan"), ()):
        words = "copy", "--into-existing", "--overwrite", own, *words
        assert run(tables, capsys, *words, is_exchanged=True)[0] == 0
    assert tables.items(tables.source) == tables.items()


@pytest.mark.parametrize(
    ("number", "loss"), [(0, "20 and delete 0 of its 20"), (50, "20 and delete 0 of its 21")]
)
def test_one_item_of_its_own_makes_a_plain_copy_another_table(tables, number, loss):
    assert tables.copy() == 0
    tables.put(number, tables.new, g={"S": "own"})
    before = tables.items()
    assert tables.copy("--into-existing") == 1
    assert (f"would replace {loss} items" in tables.err, tables.items()) == (True, before)
    assert tables.copy("--into-existing", "--dry-run") == 0
    assert f"needs --overwrite {table_of(tables.new)['TableId']}" in tables.out


def test_no_table_is_written_while_another_lacks_consent(tables):
    assert tables.copy() == 0
    assert tables.copy("orders=first", "orders", "--replace") == 1
    assert tables.new.list_tables()["TableNames"] == ["orders"]


def test_no_command_puts_unmasked_items_into_a_masked_copy(tables, capsys, tmp_path):
    assert tables.copy(body=MASK) == 0
    before, own = tables.items(), table_of(tables.new)["TableId"]
    for words in (
        ("copy", "--replace"),
        ("copy", "--replace", "--overwrite", own),
        ("copy", "--into-existing"),
        ("copy", "--into-existing", "--filter-expression=attribute_exists(n)"),
        ("copy", "--follow", "--into-existing"),
        ("copy", "--follow", "--since=0s ago"),
        ("compare", "--repair", "--yes", "--lag=0"),
    ):
        code, said = run(tables, capsys, *words)
        assert (code != 0, "is a masked copy" in said) == (True, True), (words, said)
    key = {"pk": {"S": "real"}}
    change = {"Metadata": {"WriteTimestampMicros": {"N": "1"}}, "Keys": key, "NewImage": key}
    place = write_export(tmp_path, (1, 2), [json.dumps(change)])
    assert apply(tables.target, place, "--unfiltered") == 1
    assert "is a masked copy" in capsys.readouterr().err
    (dump := tmp_path / "orders.json").write_text(json.dumps({"Items": [key]}))
    seed = ["seed", str(dump), "--to", tables.target.endpoint, "--if-exists=write"]
    assert main(seed) == 1
    assert "give --masked orders" in capsys.readouterr().err
    assert tables.items() == before
    assert tables.copy("--into-existing", "--no-items") == 0
    assert main([*seed, "--masked=orders"]) == 0
    assert key in tables.items()


def test_no_command_overwrites_a_table_with_its_staging_copy(tables, capsys):
    assert tables.copy(body=MASK) == 0
    before, own = tables.items(tables.source), table_of(tables.old)["TableId"]
    for words in (
        ("copy", "--replace", "--overwrite", own),
        ("copy", "--into-existing"),
        ("copy", "--follow", "--into-existing"),
        ("compare", "--repair", "--yes", "--lag=0"),
    ):
        code, said = run(tables, capsys, *words, is_exchanged=True)
        assert (code != 0, "is a masked copy of orders" in said) == (True, True), (words, said)
    unmark(tables.new)
    code, said = run(tables, capsys, "copy", "--replace", is_exchanged=True)
    assert (code, "would replace 18 and delete 2 of its 20 items" in said) == (1, True)
    assert tables.items(tables.source) == before


def test_a_mark_neither_travels_on_nor_counts_elsewhere(tables):
    assert tables.copy("--replace", body=MASK) == 0
    here = tables.target.endpoint
    assert main(["copy", "orders=next", "--from", here, "--to", here]) == 0
    assert mark_of(tables.new, "next") is None
    assert tables.copy("orders=next", "--into-existing") == 1
    assert "would replace 18 and delete 0 of its 18 items" in tables.err
    assert {each["g"]["S"] for each in tables.new.scan(TableName="next")["Items"]} == {"masked"}
    tags = [{"Key": TAG, "Value": mark_of(tables.new)}]  # as a restore or 1.0.0rc2 brings it
    tables.new.tag_resource(ResourceArn=table_of(tables.new, "next")["TableArn"], Tags=tags)
    assert tables.copy("orders=next", "--replace", body=MASK) == 1
    assert "is not marked as a copy" in tables.err
    overwrite = "--overwrite", table_of(tables.new, "next")["TableId"]
    assert tables.copy("orders=next", "--into-existing", *overwrite) == 0


def test_a_later_source_with_the_same_name_is_another_table(tables):
    assert tables.copy("--replace", body=MASK) == 0
    tables.old.delete_table(TableName="orders")
    tables.old.get_waiter("table_not_exists").wait(TableName="orders", WaiterConfig={"Delay": 1})
    tables.source.create_table(**create_request("orders", "S"))
    assert tables.copy("--replace", body=MASK) == 1
    assert "would replace 0 and delete 18 of its 18 items" in tables.err
    overwrite = "--overwrite", table_of(tables.new)["TableId"]
    assert tables.copy("--replace", *overwrite) == 1
    assert "is a masked copy" in tables.err
    assert tables.copy("--replace", *overwrite, body=MASK) == 0
    assert table_of(tables.old)["TableId"] in mark_of(tables.new)


@pytest.mark.parametrize("is_marked", [False, True])
def test_an_interrupted_run_has_no_item_without_the_mark(tables, monkeypatch, is_marked):
    def interrupt(*_):
        raise KeyboardInterrupt

    with monkeypatch.context() as patches:
        if is_marked:
            after_first_write(patches, interrupt)
        else:
            patches.setattr(copying, "write_mark", interrupt)
        assert tables.copy("--replace", "--parallel=1", body=MASK) == 130
    assert (bool(tables.items()), bool(mark_of(tables.new))) == (is_marked, is_marked)
    assert tables.copy("--replace", body=MASK) == 0
    assert tables.copy("--replace") == 1


def test_a_table_that_is_filled_after_the_check_is_not_replaced(tables, monkeypatch):
    def fill():
        tables.target.create_table(**create_request("orders", "S"))
        tables.put(50, tables.new)

    after_first_write(monkeypatch, fill)
    assert tables.copy("orders=first", "orders", "--replace", "--parallel=1") == 1
    assert "replaced or filled since it was checked" in tables.err
    assert (len(tables.items()), mark_of(tables.new)) == (1, None)


def test_a_switch_removes_the_mark_and_does_not_follow_back_into_a_masked_copy(tables, capsys):
    here = tables.source.endpoint
    assert tables.copy("orders=real", to=here) == 0
    overwrite = "--overwrite", table_of(tables.old)["TableId"]
    assert tables.copy("real=orders", "--replace", *overwrite, body=MASK, to=here) == 0
    assert tables.copy("orders", "--replace") == 0
    follower = tables.follow("orders", "--into-existing")
    tables.drain(follower)
    assert tables.copy("orders", "--replace", "--write-to-follower", body=MASK) == 1
    assert "a follower fills orders" in tables.err
    code, said = run(tables, capsys, *SWITCH[:-1], "orders")
    assert (code, "following back would put unmasked items" in said) == (1, True), said
    assert mark_of(tables.new)
    assert run(tables, capsys, *SWITCH, "orders")[0] == 0
    assert follower.end() == 0
    assert mark_of(tables.new) is None
    assert run(tables, capsys, "copy", "orders", "--follow", "--forget")[0] == 0
    assert tables.copy("orders", "--replace") == 1
    assert "is not marked as a copy" in tables.err


def test_a_caller_who_may_not_write_or_read_the_mark_copies_no_item(sides):
    def sign_without(action):
        rights = policy(Effect="Allow", NotAction=f"dynamodb:{action}", Resource="*")
        sides.sign("TO", sides.new.create_user(f"no-{action}", rights))

    sides.create()
    sign_without("TagResource")
    assert sides.run("copy", "--replace") == 1
    assert "gets no item without the tag" in sides.err
    sides.target.get_waiter("table_not_exists").wait(TableName="orders", WaiterConfig={"Delay": 1})
    sides.create(sides.new)
    sign_without("ListTagsOfResource")
    for flag in ("--replace", "--into-existing"):
        assert sides.run("copy", flag, "--leave-out=tags") == 1
        assert "cannot tell whether orders" in sides.err
    assert sides.items() == []


@pytest.fixture
def proxy_of():
    """Starts a proxy of an endpoint, which itself answers for `/console` with a status, and may lack tags."""
    started, opener = [], build_opener(ProxyHandler({}))

    def start(endpoint, status, *, has_tags=True):
        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                body = self.rfile.read(int(self.headers["content-length"]))
                code, data = status, b"no"
                if not has_tags and "Tag" in self.headers.get("x-amz-target", ""):
                    code, data = 400, b'{"__type": "UnknownOperationException"}'
                elif not self.path.startswith("/console"):
                    try:
                        answer = opener.open(Request(endpoint, body, dict(self.headers)))
                    except HTTPError as error:
                        answer = error
                    with answer:
                        code, data = answer.status, answer.read()
                self.send_response(code)
                self.send_header("content-length", str(len(data)))
                self.end_headers()
                self.wfile.write(data)

            def log_message(self, *_):
                pass

        started.append(proxy := ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=proxy.serve_forever).start()
        return f"http://127.0.0.1:{proxy.server_port}"

    yield start
    for each in started:
        each.shutdown()
        each.server_close()


@pytest.mark.parametrize("status", [302, 401, 403])
def test_a_source_that_denies_the_question_counts_as_protected(sides, proxy_of, capsys, status):
    sides.create()
    copy = ["copy", "--from", proxy_of(sides.old.endpoint, status), "--to"]
    assert main([*copy, sides.bare.endpoint]) == 1
    said = capsys.readouterr().err
    assert "so it counts as protected" in said
    assert "give --leave-out authentication --leave-out encryption" in said
    assert sides.bare.client().list_tables()["TableNames"] == []
    assert main([*copy, proxy_of(sides.new.endpoint, status)]) == 1
    assert "encryption at rest (it is not known whether" in capsys.readouterr().err
    assert main([*copy, sides.new.endpoint]) == 0


@pytest.mark.parametrize("status", [400, 404])
def test_a_source_that_lacks_the_question_is_an_emulator_only_if_it_serves_anyone(
    sides, proxy_of, capsys, status
):
    sides.create()
    source = proxy_of(sides.old.endpoint, status)
    assert main(["copy", "--from", source, "--to", sides.bare.endpoint]) == 1
    said = capsys.readouterr().err
    assert "policies (the target serves any caller" in said
    assert f"it is not known whether {source} encrypts, so it counts as protected" in said
    assert sides.bare.client().list_tables()["TableNames"] == []
    sides.create(sides.bare)
    source = proxy_of(sides.bare.endpoint, status)
    assert main(["copy", "--from", source, "--to", sides.bare.endpoint, "orders=copied"]) == 0


def test_an_emulator_without_tags_is_refreshed_only_by_its_id(tables, proxy_of):
    emulator = proxy_of(tables.target.endpoint, 400, has_tags=False)
    words = "--replace", "--to-region=eu-west-1"  # an emulator does not tell its region
    assert tables.copy(*words, body=MASK, to=emulator) == 0, tables.err
    own = table_of(tables.new)["TableId"]
    assert f"the next run needs --overwrite {own}" in tables.err
    assert tables.copy(*words, body=MASK, to=emulator) == 1
    assert tables.copy(*words, "--overwrite", own, body=MASK, to=emulator) == 0
