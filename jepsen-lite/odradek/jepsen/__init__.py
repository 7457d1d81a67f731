"""A fault-injection harness: it runs real clusters under faults and checks what their clients observed."""
