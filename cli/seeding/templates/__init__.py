"""Tables from CloudFormation and SAM templates, the output of the CDK, and `serverless.yml`.

Values are evaluated only when a table needs them, and nothing is fetched or executed. Read `stacks.py` first.
"""
