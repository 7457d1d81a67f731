"""The garbage collector in the process of a command. Each test has its own process, because the settings are global."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.ci

_LEAVES_A_FILE_OPEN = """
file = open("note", "w")
file.write("kept")

def holds_the_module_in_a_cycle():
    pass
"""


def run(program, *arguments, cwd=None):
    command = [sys.executable, "-c", program, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, cwd=cwd, check=False)


def test_the_collector_runs_as_usual_after_its_first_pass():
    program = """if True:
        import gc
        from odradek.client.cli import garbage
        gc.collect()
        usual, passes = gc.get_threshold(), []
        gc.callbacks.insert(0, lambda *_: passes.append(None))
        garbage.postpone_first_pass()
        kept = [[] for _ in range(garbage.START_OBJECTS // 2)]
        print(bool(passes))
        kept += [[] for _ in range(garbage.START_OBJECTS)]
        print(bool(passes), gc.get_threshold() == usual)
    """
    assert run(program).stdout.split() == ["False", "True", "True"]


@pytest.mark.parametrize(("call", "is_tuned"), [("main()", True), ("main(sys.argv[1:])", False)])
def test_only_the_command_line_of_the_process_changes_the_collector(call, is_tuned):
    program = f"""if True:
        import atexit, gc, sys
        from odradek.node.cli import main
        usual, frozen = gc.get_threshold(), gc.get_freeze_count()
        atexit.register(lambda: print(gc.get_threshold() != usual, gc.get_freeze_count() > frozen))
        {call}
    """
    assert run(program, "--version").stdout.split()[-2:] == [str(is_tuned)] * 2


def test_a_file_that_the_module_of_a_worker_leaves_open_is_flushed(tmp_path):
    (tmp_path / "shop.py").write_text(_LEAVES_A_FILE_OPEN)
    run("from odradek.node.cli import main; main()", "worker", "shop:missing", cwd=tmp_path)
    assert (tmp_path / "note").read_text() == "kept"
