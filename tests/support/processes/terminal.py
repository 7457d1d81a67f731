"""Runs the `odradek` command at a pseudo-terminal and answers its question."""

import os
import pty
import select
import subprocess
import sys

_CHILD = "import sys; from odradek.node.cli import main; sys.exit(main())"


def at_terminal(server, answer, *arguments):
    """The exit code, and what a command printed whose question gets this answer."""
    terminal, inner = pty.openpty()
    environ = {**os.environ, "ODRADEK_SERVER": server}
    command = [sys.executable, "-c", _CHILD, *arguments]
    with subprocess.Popen(command, stdin=inner, stdout=inner, stderr=inner, env=environ) as child:
        os.close(inner)
        printed = b""
        while select.select([terminal], [], [], 30)[0]:
            try:
                printed += os.read(terminal, 4096)
            except OSError:  # the end, as Linux has it
                break
            if printed.endswith(b"[y/N] "):
                if isinstance(answer, bytes):
                    os.write(terminal, answer)
                else:
                    child.send_signal(answer)
        os.close(terminal)
        code = child.wait(30)
    return code, printed.decode().replace("\r\n", "\n")
