"""Parses the values of arguments, such as times and partitions, and checks them against the cluster."""
