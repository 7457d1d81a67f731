"""Carries out a run: set-up, faults under load, healing, final reads and checking."""
