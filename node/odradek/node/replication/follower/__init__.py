"""The follower's side of replication: fetching from leaders, truncating and catching up. Start with `follower`."""
