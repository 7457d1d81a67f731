"""What /proc says of a real child process."""

import os
import shutil
import signal
import subprocess

from tests.support.waiting import wait_until

from odradek.jepsen.db.proc_files import children_of, has_exited, is_stopped, parent_of


def test_a_child_runs_stops_and_exits_whatever_its_name(tmp_path):
    program = tmp_path / "a) T (b"
    program.symlink_to(shutil.which("sleep"))
    with subprocess.Popen(["sleep", "600"], executable=program) as child:
        try:
            assert child.pid in children_of(os.getpid())
            assert not is_stopped(child.pid)
            child.send_signal(signal.SIGSTOP)
            wait_until(lambda: is_stopped(child.pid))
            assert not has_exited(child.pid)
        finally:
            child.kill()
        wait_until(lambda: has_exited(child.pid))
    assert parent_of(child.pid) is None
    assert has_exited(child.pid)
