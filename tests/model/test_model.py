"""Quorate answers as the model does."""

import pytest

from tests.model.campaign import GOALS, Campaign

FIRST_SEEDS = {"default": 21, "lowest": 25, "highest": 31, "mixed": 10}
"""A seed for each choice of thresholds. Together they usually reach every goal."""
FURTHER_SEEDS = range(100, 160)
"""These run while a goal is missed, since throttling depends on the machine's speed."""


def check(campaign: Campaign, seed: int) -> None:
    print(f"seed {seed}: {campaign.setup(seed)}")
    if failure := campaign.run(seed):
        pytest.fail(campaign.report(seed, failure, shrink_s=30), pytrace=False)


def reach(campaign: Campaign, goals: tuple[str, ...]) -> None:
    for seed in FURTHER_SEEDS:
        if not (missed := set(campaign.missed()).intersection(goals)):
            return
        check(campaign, seed)
    pytest.fail(f"never reached: {missed}")


def test_in_process():
    campaign = Campaign()
    for thresholds, seed in FIRST_SEEDS.items():
        check(Campaign(thresholds=thresholds, reached=campaign.reached), seed)
    reach(campaign, GOALS)


def test_on_real_processes():
    goals = "throttled request", "split between pages", "concurrent move of leaders"
    assert set(goals) < set(GOALS)
    reach(Campaign(has_processes=True), goals)
