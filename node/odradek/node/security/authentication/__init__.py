"""Finds out who a client is: the SASL mechanisms, SCRAM users, delegation tokens and JAAS settings.

Start with `authenticator`, then `sasl`.
"""
