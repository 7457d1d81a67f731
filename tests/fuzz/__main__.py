"""`python -m tests.fuzz`: see `engine`."""

import os
import sys

from tests.fuzz.engine import main

if os.environ.get("PYTHONHASHSEED") != "0":  # the order of sets is part of a run
    os.execve(sys.executable, sys.orig_argv, os.environ | {"PYTHONHASHSEED": "0"})
sys.exit(main())
