"""How tests erase when the count and the consent are not their subject."""

ANY_NUMBER = 1_000_000


def erase_arguments(table, *, keys=(), prefixes=()):
    """Return the arguments of `quorate`, from `erase` on, that erase whatever these keys and prefixes match."""
    return [
        "erase",
        table,
        *(f"--partition-key={key}" for key in keys),
        *(f"--partition-key-prefix={prefix}" for prefix in prefixes),
        f"--max-items={ANY_NUMBER}",
        "--allow-broad-prefix",
        "--allow-no-match",
    ]


def erase_fields(table, *, keys=(), prefixes=()):
    """Return the fields of the `EraseRequest` that does the same, for tests that call an admin."""
    return {
        "table_name": table,
        "partition_keys": list(keys),
        "prefixes": list(prefixes),
        "max_items": ANY_NUMBER,
        "allows_broad_prefix": True,
        "allows_no_match": True,
    }
