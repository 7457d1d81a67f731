"""What the processes of one host tell each other, so that one can answer for all: `counts` and `alarms`."""
