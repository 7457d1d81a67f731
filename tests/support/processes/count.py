"""How many processes the nodes have in the tests of AMQP, SQS and SNS (`hosts`)."""

import os

PROCESSES = int(os.environ.get("TESTS_PROCESSES", "1"))
