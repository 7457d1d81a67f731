"""Has what `server` does around each method: TLS, logins, quotas and the memory limit. Start with `unary`."""
