"""Tables from CloudFormation and SAM templates, the output of the CDK, and `serverless.yml`.

`quorate seed` and `quorate apply` both read them here. Values are evaluated only when a table needs them, and
nothing is fetched or executed. Read `stacks.py` first. The other files of a seed are also read with `files.py` and
`values.py`, into the types of `contents.py`.
"""
