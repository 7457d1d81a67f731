"""Client quotas.

`rules` finds the quota that applies to a client, and `buckets` counts its use and computes throttle times.
"""
