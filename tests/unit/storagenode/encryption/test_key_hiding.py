"""The key file says that keys are hidden only once the engine has hidden them. The old node key goes after that."""

import asyncio
from types import SimpleNamespace

import pytest

from storagenode.encryption.key_hiding import KeyHiding
from tests.support.repairing import in_virtual_time
from tests.support.waiting import until


class Disk:
    """Stands in for a disk's keys, its engine and the conversion of its values, and notes their steps."""

    def __init__(self, generation):
        self.steps, self.rotations = [], 0
        self.file = SimpleNamespace(hidden=0, converted=generation, generation=generation)
        self.hiding = KeyHiding(self, self, self, lambda: None, 1 << 40, lambda: 0.0)

    async def wrap_table_values(self, permit):
        self.steps.append("values")

    async def hide_keys(self, permit):
        self.steps.append(("hides", self.file.generation))
        if self.rotations:
            self.rotations -= 1
            self.file.converted = self.file.generation = self.file.generation + 1

    async def note_hidden(self, generation):
        self.steps.append(("notes", generation))
        self.file.hidden = generation


@in_virtual_time
async def test_a_rotation_during_the_work_brings_another_round():
    disk = Disk(generation=1)
    disk.rotations = 1
    disk.hiding.set_turn(has_turn=True)
    task = asyncio.create_task(disk.hiding.run())
    await until(lambda: not disk.hiding.is_due)
    task.cancel()
    assert disk.steps == ["values", ("hides", 1), ("notes", 1), ("hides", 2), ("notes", 2)]


@pytest.mark.parametrize(("converted", "steps"), [(2, [("hides", 2), ("notes", 2)]), (1, [])])
def test_an_empty_disk_begins_hidden_unless_its_values_come_first(converted, steps):
    disk = Disk(generation=2)
    disk.file.converted = converted
    asyncio.run(disk.hiding.begin_hidden())
    assert disk.steps == steps
