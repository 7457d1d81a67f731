"""Adds flags, prompts and the worker's options to `client/connecting`, which chooses the cluster and the login."""
