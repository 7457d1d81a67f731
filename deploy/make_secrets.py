"""Runs `odradek make-secrets`, which makes an authority, certificates and a password."""

import sys

from odradek.node.cli import main

if __name__ == "__main__":
    sys.exit(main(["make-secrets", *sys.argv[1:]]))
