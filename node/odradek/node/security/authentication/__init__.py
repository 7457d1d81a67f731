"""Authenticates clients and other nodes: the SASL mechanisms, SCRAM users, delegation tokens and JAAS settings.

Start with `authenticator`, then `sasl`. `sasl_client` is how this node logs in to others."""
