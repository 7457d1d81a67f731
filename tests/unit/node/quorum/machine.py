"""A state machine for Raft groups that keeps the entries applied to it."""


class Machine:
    def __init__(self):
        self.applied = []

    def apply(self, index, data):
        self.applied.append(data)

    def snapshot(self):
        return b""

    def restore(self, data):
        self.applied.clear()

    def on_leadership(self, is_leader, term):
        """Nobody asks."""
