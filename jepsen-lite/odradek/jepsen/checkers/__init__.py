"""The checkers: functions from a history to anomalies, with Jepsen's names. As in Jepsen, a *key* is a partition."""
