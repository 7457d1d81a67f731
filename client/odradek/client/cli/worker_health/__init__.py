"""The health check of `odradek worker`. The worker runs `listener`, and `--check-health` runs `probe`."""
