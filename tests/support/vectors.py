"""Requests on vector indexes, and the exact answer to a search in plain Python."""

import math

from tests.conformance.tables import create_request

FUNCTIONS = "COSINE", "DOT_PRODUCT", "EUCLIDEAN"


def numbers(vector):
    return [{"N": str(each)} for each in vector]


def item(key, vector=None, **texts):
    found = {name: {"S": value} for name, value in {"pk": key, **texts}.items()}
    return found if vector is None else found | {"v": {"L": numbers(vector)}}


def index(name="near", function="EUCLIDEAN", dimensions=2, projection="ALL", **roles):
    schema = [
        {"AttributeName": each, "SearchSchemaElementType": role} for each, role in roles.items()
    ]
    return {
        "IndexName": name,
        "VectorAttribute": {"AttributeName": "v"},
        "Dimensions": dimensions,
        "DistanceFunction": function,
        "Projection": {"ProjectionType": projection},
    } | ({"SearchSchema": schema} if schema else {})


def definitions(*indexes):
    names = [
        "pk",
        *(each["AttributeName"] for one in indexes for each in one.get("SearchSchema", ())),
    ]
    return [{"AttributeName": name, "AttributeType": "S"} for name in sorted(set(names))]


def table(*indexes, name="items", **more):
    members = {"VectorIndexes": list(indexes)} if indexes else {}
    return create_request(name, "S", AttributeDefinitions=definitions(*indexes), **members) | more


def addition(one, name="items"):
    return {
        "TableName": name,
        "AttributeDefinitions": definitions(one),
        "VectorIndexUpdates": [{"Create": one}],
    }


def search(vector, where=None, **more):
    request = {
        "TableName": "items",
        "IndexName": "near",
        "SearchVector": numbers(vector),
        "TopK": 100,
    }
    if where:
        request["SearchConditionExpression"] = " AND ".join(f"{name} = :{name}" for name in where)
        request["ExpressionAttributeValues"] = {
            f":{name}": {"S": value} for name, value in where.items()
        }
    return request | more


def scores(answer):
    return [(each["Item"]["pk"]["S"], each["Score"]) for each in answer["SearchResults"]]


def keys(answer):
    return [key for key, _ in scores(answer)]


def score(function, a, b):
    if function == "EUCLIDEAN":
        return math.dist(a, b)
    product = math.fsum(x * y for x, y in zip(a, b, strict=True))
    return product if function == "DOT_PRODUCT" else 1 - product / math.hypot(*a) / math.hypot(*b)


def is_exact(found, function, query, vectors, count):
    """Whether keys and scores are the nearest of `vectors`, by key. Ties may come in any order."""
    true = {key: score(function, vector, query) for key, vector in vectors.items()}
    best = sorted(true.values(), reverse=function == "DOT_PRODUCT")[:count]
    tolerance = 2e-7 if function == "COSINE" else 0
    return len(dict(found)) == len(found) == len(best) and all(
        key in true
        and all(math.isclose(value, each, abs_tol=tolerance) for each in (wanted, true[key]))
        for (key, value), wanted in zip(found, best, strict=True)
    )
