"""`make bench SUITE=NAME`: runs one suite of benchmarks."""

import sys
from importlib import import_module

BESIDE_RIVALS = ("node", "cluster", "pauses", "groups", "queues")
OTHERS = {
    "growth": "growth",
    "console": "console",
    "instructions": "instructions",
    "migrate": "migrate",
    "standby": "standby",
    "sqs": "sqs",
    "fifo-failover": "fifo_failover",
    "machines": "machine_faults",
    "scale": "scale.suite",
    "tiers": "tiers.suite",
    "interfaces": "interfaces.suite",
    "page": "report",
}

suite = sys.argv.pop(1)
if suite in BESIDE_RIVALS:
    sys.exit(import_module("tests.bench.run").main(suite, *sys.argv[1:]))
if suite in OTHERS:
    sys.exit(import_module(f"tests.bench.{OTHERS[suite]}").main())
sys.exit(f"no suite is named {suite}. There are: {', '.join([*BESIDE_RIVALS, *OTHERS])}")
