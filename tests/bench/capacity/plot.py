"""Draws latency against offered load: `python-with-matplotlib plot.py FIGURES.json PICTURE.svg`.

It imports nothing of the project, since matplotlib has an environment of its own.
"""

import json
import sys
from pathlib import Path

import matplotlib as mpl
from matplotlib.figure import Figure
from matplotlib.ticker import LogLocator, NullFormatter

STYLES = {"Quorate": ("#0072b2", "o"), "etcd": ("#009e73", "s"), "PostgreSQL": ("#d55e00", "^")}
PERCENTILES = {"p50_ms": "median", "p99_ms": "p99"}


def draw(workloads: dict) -> Figure:
    """Return a row of panels for each workload that has curves, and a column for each percentile."""
    workloads = {title: each for title, each in workloads.items() if each["Quorate"]["curve"]}
    figure = Figure(figsize=(9, 3 * len(workloads)), layout="constrained")
    rows = figure.subfigures(len(workloads), squeeze=False)[:, 0]
    for row, (title, systems) in zip(rows, workloads.items(), strict=True):
        row.suptitle(title, fontweight="bold")
        panels = row.subplots(1, len(PERCENTILES), sharey=True)
        for panel, (key, label) in zip(panels, PERCENTILES.items(), strict=True):
            for name, system in systems.items():
                colour, marker = STYLES[name]
                offered, latency = ([each[k] for each in system["curve"]] for k in ("offered", key))
                panel.loglog(offered, latency, color=colour, marker=marker, ms=4, label=name)
                panel.axvline(system["capacity"], color=colour, linestyle=":", linewidth=1)
            panel.set(xlabel="offered requests a second", ylabel=f"{label}, ms")
            panel.xaxis.set_major_locator(LogLocator(subs=(1, 3)))
            for axis in (panel.xaxis, panel.yaxis):
                axis.set_major_formatter("{x:,g}")
                axis.set_minor_formatter(NullFormatter())
            panel.tick_params(labelleft=True)
            panel.grid(alpha=0.25)
        panels[0].legend(loc="upper left")
    return figure


if __name__ == "__main__":
    # The same figures give the same file.
    mpl.rcParams["svg.hashsalt"] = "quorate"
    draw(json.loads(Path(sys.argv[1]).read_text())).savefig(sys.argv[2], metadata={"Date": None})
