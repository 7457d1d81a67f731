"""The follower's side of replication: fetching from leaders, appending and truncating. Start with `follower`."""
