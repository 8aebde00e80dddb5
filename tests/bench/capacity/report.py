"""Turns the rounds' measurements into figures, and those into tables."""

import math
from statistics import median
from typing import Any

from tests.bench.capacity.turns import Turn
from tests.bench.frame import markdown

ROLES = ("router", "leader", "followers", "admin")
Figures = dict[str, Any]


def figures_of(turns: list[Turn], offered: float | None = None) -> Figures:
    """Return the medians of rates and CPU. With an offered rate, add percentiles of the requests of all turns."""
    latencies = sorted(each for turn in turns for each in turn.latencies_s)
    rates = [turn.rate for turn in turns]
    figures = {
        "rate": median(rates),
        "rates": rates,
        "failed": latencies.count(math.inf),
        "cpu_us": {role: median(turn.cpu_us[role] for turn in turns) for role in turns[0].cpu_us},
    }
    if offered:
        figures["offered"] = offered
        figures |= {f"p{p}_ms": latencies[len(latencies) * p // 100] * 1e3 for p in (50, 99)}
    return figures


def _cpu(figures: Figures) -> list[str]:
    used = {role: round(us) for role, us in figures["cpu_us"].items()}
    servers = sum(used.get(role, 0) for role in ROLES)
    return [*(str(used.get(role, "")) for role in ROLES), str(servers), str(used["generator"])]


def tables(systems: dict[str, Figures]) -> str:
    """Return a workload's table of saturated systems, and that of the offered loads."""
    saturated, curves = [], []
    for name, system in systems.items():
        for in_flight, each in system["saturated"].items():
            rate = f"{each['rate']:,.0f} ({min(each['rates']):,.0f} to {max(each['rates']):,.0f})"
            saturated.append([name, in_flight, rate, each["failed"], *_cpu(each)])
        for each in system["curve"]:
            rates = (f"{each[key]:,.0f}" for key in ("offered", "rate"))
            latencies = (f"{each[key]:.2f}" for key in ("p50_ms", "p99_ms"))
            curves.append([name, *rates, *latencies, each["failed"], *_cpu(each)])
    rest = ["Failed", *(f"CPU of {role}, µs" for role in (*ROLES, "all servers", "generator"))]
    text = markdown(["System", "In flight", "Served/s", *rest], saturated)
    if curves:
        text += "\n" + markdown(
            ["System", "Offered/s", "Served/s", "Median, ms", "p99, ms", *rest], curves
        )
    return text
