"""The benchmark that sizes a cluster: `python -m tests.bench capacity`.

Read `__main__` first: it has the method and the flags. `load` is the generator that all systems share. `system`
says what each must offer, and has the items. `on_quorate`, `on_etcd` and `on_postgresql` start one and speak its
protocol. `turns` measures and checks, `report` makes the tables, and `plot` draws the curves.
"""
