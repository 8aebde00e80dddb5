"""Random requests on random tables, compared with a model of DynamoDB: `python -m tests.model --help`.

`drawing/` makes a scenario from a seed, `notations/` writes its steps as requests, `drivers/` sends them, and
`checking/` compares the answers with `reference/`. Only `drivers/` and `planted.py` import the product.
Read `reference/steps.py` first, then `campaign.py`. The manual's page is docs/testing/model.md.
"""
