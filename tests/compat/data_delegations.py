"""From 0.12 on, a write-behind mount defers only below a delegation, and has a journal of its own."""
from data_stamps import StampedDirectories
from features.writebehind import hold


class Delegations(StampedDirectories):
    def deferring_mount(self, c, name, options):
        mount = super().deferring_mount(c, name, options)
        hold(mount)
        return mount
