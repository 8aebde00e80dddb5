"""Saving loses nobody's change and an import no item. Each scenario must also find bugs that are planted for it."""

from router.services.console.files import FOLDER
from tests.browser.tables.using import create_table

LOGIC = "pages/items/logic"

# Somebody else writes between the editor's read and its save. Returns what went wrong.
RACES = """async (url) => {
    const { updateCall, deleteCall } = await import(url);
    const { dynamodb } = await import("./api.js");
    const TableName = "raced";
    const { Table } = await dynamodb("DescribeTable", { TableName });
    const Key = { pk: { S: "a" }, sk: { N: "1" } };
    const [old, mine, theirs] = ["old", "mine", "theirs"].map((S) => ({ S }));
    const wrong = [];
    for (const width of [0, 23, 96, 400]) {
        const padding = Array.from({ length: width }, (_, n) => [`attribute number ${n}`, old]);
        const read = { ...Key, x: old, ...Object.fromEntries(padding) };
        const edited = Object.fromEntries(Object.keys(read).map((name) => [name, Key[name] ?? mine]));
        const map = (M) => ({ ...read, m: { M } });
        const inMap = (M) => updateCall(Table, map({ a: old }), map(M));
        const races = {
            changed: [{ ...read, x: theirs }, updateCall(Table, read, edited), "x", "theirs"],
            "added too": [{ ...read, y: theirs }, updateCall(Table, read, { ...read, y: mine }), "y", "theirs"],
            "added another": [{ ...read, y: theirs }, updateCall(Table, read, edited), "y", "theirs"],
            deleted: [{ ...read, x: theirs }, deleteCall(Table, read), "x", "theirs"],
            "changed another": [{ ...read, x: theirs }, updateCall(Table, read, { ...read, y: mine }), "y", "mine"],
            "kept another": [{ ...read, x: theirs }, updateCall(Table, read, { ...read, y: mine }), "x", "theirs"],
            gone: [undefined, updateCall(Table, read, { ...read, y: mine }), "y", undefined],
            "changed a member": [map({ a: theirs }), inMap({ a: mine }), "m.a", "theirs"],
            "changed another member": [map({ a: theirs }), inMap({ a: old, b: mine }), "m.b", "mine"],
            "kept another member": [map({ a: theirs }), inMap({ a: old, b: mine }), "m.a", "theirs"],
            "removed the map": [read, inMap({ a: old, b: mine }), "m.b", undefined],
            "many members": [map({ a: old }), inMap({ a: mine, ...Object.fromEntries(padding) }), "m.a", "mine"],
            alone: [read, updateCall(Table, read, edited), "x", "mine"],
        };
        for (const [race, [Item, { operation, request }, name, wanted]] of Object.entries(races)) {
            await dynamodb(Item ? "PutItem" : "DeleteItem", Item ? { TableName, Item } : { TableName, Key });
            await dynamodb(operation, request)
                .catch((error) => error.code.startsWith("Conditional") || wrong.push(error.message));
            const after = (await dynamodb("GetItem", { TableName, Key, ConsistentRead: true })).Item;
            const found = name.split(".").reduce((value, step) => value?.M?.[step], { M: after });
            if (found?.S !== wanted) return [...wrong, `${race}, ${width} wide`];
        }
    }
    return wrong;
}"""

# A table that throttles, leaves items unprocessed and at last fails.
IMPORTS = """async (url) => {
    const { addNew, mergeAll, replaceAll } = await import(url);
    const keys = [{ AttributeName: "pk" }];
    const table = { TableName: "t", KeySchema: keys, AttributeDefinitions: keys };
    const items = Array.from({ length: 60 }, (_, n) => ({ pk: { N: `${n}` } }));
    const wrong = [];
    for (const write of [addNew, mergeAll, replaceAll]) {
        for (const last of ["", "InternalServerError", "ThrottlingException"]) {
            const written = [];
            let [calls, told] = [0, 0];
            const send = async ({ request }) => {
                if (last && written.length > 30) throw { code: last };
                if (++calls % 3 === 0) throw { code: "ProvisionedThroughputExceededException" };
                const puts = request.RequestItems?.t ?? [{ PutRequest: { Item: request.Item ?? request.Key } }];
                written.push(...puts.slice(0, 7).map((put) => put.PutRequest.Item.pk.N));
                return { UnprocessedItems: puts.length > 7 ? { t: puts.slice(7) } : {} };
            };
            const hasFailed = await write(table, items, { send, pause() {}, tally: (_, n) => (told += n) })
                .then(() => false, () => true);
            const isCounted = told === written.length && told === new Set(written).size;
            const hasEndedRight = last ? hasFailed : !hasFailed && told === 60;
            if (!isCounted || !hasEndedRight) wrong.push(`${write.name} ${last}`);
        }
    }
    return wrong;
}"""


def check(page, scenario, module, bugs):
    assert page.evaluate(scenario, f"./{LOGIC}/{module}") == []
    source = (FOLDER / LOGIC / module).read_text(encoding="utf-8")
    for number, (right, wrong) in enumerate(bugs):
        assert source.count(right) == 1, right
        body, url = source.replace(right, wrong), f"{LOGIC}/bug-{number}.js"
        page.route(
            f"**/{url}",
            lambda route, _, body=body: route.fulfill(body=body, content_type="text/javascript"),
        )
        assert page.evaluate(scenario, f"./{url}"), wrong


def test_no_update_is_lost(console, dynamodb):
    create_table(dynamodb, "raced")
    page = console.open("nowhere")
    console.allow_refusals()
    bugs = [
        ('(conditions)].join(" AND "),', '(conditions)].join(" OR "),'),
        ("[...pathsOf(Key), ...changed], changes", "pathsOf(read), changes"),
        ("[...pathsOf(Key), ...changed], changes", "changed, changes"),
        ("read, pathsOf(read), []", 'read, [["pk"]], []'),
        ("if (depth && old?.M", "if (false && old?.M"),
        ("[...hasMap, ", "["),
        ("compared.map(", "compared.slice(0, 2).map("),
    ]
    check(page, RACES, "requests.js", bugs)


def test_an_import_writes_each_item_once_or_says_how_far_it_came(console):
    bugs = [
        ("return left.length;", "return 0;"),
        ("batch = left;", ""),
        ("test(error.code)) return left;", "test(error.code)) return 0;"),
        ("if (failed) throw failed.reason;", ""),
    ]
    check(console.open(key=None), IMPORTS, "writing.js", bugs)
