"""Directed scripts for `play.Run`: one cluster goes back to before one kind of change."""

from tests.simulation.strong.installation import A, B
from tests.simulation.strong.set_backs.play import STRETCH


def region_from_before_the_conversion(scene):
    scene.create(has_stream=True)
    copy = scene.copy(A)
    scene.make_strong()
    scene.start_from(A, copy)
    scene.let_adopt(A)


def region_with_older_settings(scene):
    """Each setting of the region is on in the copy, and has been changed since."""
    clients = scene.clients

    def switch_all():
        clients.switch_stream(B)
        clients.switch_destination(B)
        clients.switch_protection(B)

    scene.create(has_stream=False)
    scene.make_strong()
    switch_all()
    clients.set_recovery(B, 7)
    scene.regions.run(2.0)
    copy = scene.copy(B)
    switch_all()
    clients.switch_stream(B)
    clients.set_recovery(B, 20)
    scene.start_from(B, copy)
    scene.let_adopt(B)


def stretch_cluster_from_before_a_stream(scene):
    scene.create(has_stream=False)
    scene.make_strong()
    scene.regions.run(2.0)
    copy = scene.copy(STRETCH)
    for region in (A, B):
        scene.clients.switch_stream(region)
    scene.start_from(STRETCH, copy)
