"""The faults (nemeses, in Jepsen's terms), and the schedule that injects and heals them."""
