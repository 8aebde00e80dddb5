"""No kind of job has two handlers."""

import pytest

from admin.control.jobs import merge_handlers
from catalog.job_kinds import CREATE_TABLE, DELETE_TABLE


def test_a_second_handler_for_a_kind_is_refused():
    first, second = object(), object()
    merged = merge_handlers({CREATE_TABLE: first}, {DELETE_TABLE: second})
    assert merged == {CREATE_TABLE: first, DELETE_TABLE: second}
    with pytest.raises(ValueError, match="delete_table is registered twice"):
        merge_handlers(merged, {DELETE_TABLE: first})
