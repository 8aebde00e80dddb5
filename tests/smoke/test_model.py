"""Two seeds of the model, on one replica in memory. The tests in tests/model/ run until every goal is reached."""

import pytest

from tests.model.campaign import Campaign


@pytest.mark.parametrize(("seed", "thresholds"), [(21, "default"), (10, "mixed")])
def test_answers_are_those_of_the_model(seed, thresholds):
    campaign = Campaign(thresholds=thresholds)
    failure = campaign.run(seed)
    assert not failure, campaign.report(seed, failure, shrink_s=30)
