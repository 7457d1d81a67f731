"""Client quotas: byte rates, request time, controller mutations and connection rates.

Start with `rules`, which finds the quotas of a client. `buckets` counts their use and computes throttle times."""
