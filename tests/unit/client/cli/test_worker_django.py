"""How `odradek worker` sets Django up, in real processes with a service that needs no node."""

import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.ci

WORKER = [sys.executable, "-P", "-c", "from odradek.node.cli import main; raise SystemExit(main())", "worker"]
SERVICE = """
import logging

class Service:
    async def run(self):
        logging.getLogger("odradek.client.patterns.handlers").info("the worker speaks")
        logging.getLogger("shop").error("the application speaks")
    async def ready(self): pass
    def stop(self): pass

worker = Service()
"""
SETTINGS = "INSTALLED_APPS = ['django.contrib.contenttypes']\n"
MODEL = "from django.contrib.contenttypes.models import ContentType\n"
QUIET = {"version": 1, "root": {"level": "ERROR"}}
OWN_SETUP = "import django\nif __name__: django.setup()\n"


@pytest.fixture
def run(tmp_path):
    def run(program, settings=SETTINGS, variable="conf", ending=""):
        (tmp_path / "tasks.py").write_text(program + SERVICE + ending)
        (tmp_path / "conf.py").write_text(settings)
        environment = {**os.environ, "DJANGO_SETTINGS_MODULE": variable}
        ended = subprocess.run(
            [*WORKER, "tasks:worker"],
            cwd=tmp_path,
            env=environment,
            capture_output=True,
            text=True,
            timeout=60,
        )
        return ended.returncode, ended.stderr

    return run


@pytest.mark.parametrize(
    "root", [{"level": "ERROR", "handlers": ["console"]}, {"handlers": ["only_in_debug"]}], ids=str
)
def test_a_program_imports_its_models_and_the_worker_logs_whatever_django_configures(run, root):
    console = {"class": "logging.StreamHandler"}
    logging = {
        "version": 1,
        "filters": {"debug": {"()": "django.utils.log.RequireDebugTrue"}},
        "handlers": {"console": console, "only_in_debug": {**console, "filters": ["debug"]}},
        "root": root,
    }
    code, said = run(MODEL, f"{SETTINGS}LOGGING = {logging}")
    assert (code, said.count("the worker speaks")) == (0, 1), said


def test_a_second_setup_does_not_silence_the_applications(run, tmp_path):
    (tmp_path / "shop.py").write_text("import logging; logging.getLogger('shop')")
    code, said = run(OWN_SETUP, "INSTALLED_APPS = ['shop']; LOGGING = {'version': 1}")
    assert code == 0 and "the application speaks" in said, said


def test_a_program_may_prepare_its_own_setup(run, tmp_path):
    (tmp_path / "apps").mkdir()
    (tmp_path / "apps" / "shop.py").touch()
    program = f"import site; site.addsitedir('apps')\n{OWN_SETUP}{MODEL}"
    code, said = run(program, f"{SETTINGS}INSTALLED_APPS += ['shop']")
    assert code == 0 and "Django" not in said, said


@pytest.mark.parametrize(
    "ending",
    [
        "helper.prepare()",
        "service = worker\ndef worker():\n    import helper as h\n    h.prepare()\n    return service",
    ],
)
def test_a_setup_in_a_helper_sees_the_environment_that_the_program_has_prepared(run, tmp_path, ending):
    helper = "import os, django\ndef prepare():\n    os.environ['SHOP'] = 'prepared'\n    django.setup()\n"
    (tmp_path / "helper.py").write_text(helper)
    settings = "import os, sys; sys.stderr.write(os.environ.get('SHOP', 'too early'))"
    code, said = run("import helper\n", settings, ending=ending)
    assert code == 0 and "prepared" in said, said


@pytest.mark.parametrize("statement", [MODEL, "pass\n"])
def test_a_function_gets_the_setup_when_it_needs_it_or_afterwards(run, tmp_path, statement):
    (tmp_path / "shop.py").write_text("from django.db import connection; connection.cursor()")
    database = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
    settings = f"{SETTINGS}INSTALLED_APPS += ['shop']; DATABASES = {database}; LOGGING = {QUIET}"
    code, said = run(
        "", settings, ending=f"service = worker\ndef worker():\n    {statement}    return service"
    )
    assert code == 0 and "the worker speaks" in said, said


def test_a_failed_first_import_leaves_nothing_half_registered(run, tmp_path):
    files = {
        "events.py": "import sys, django.dispatch; sent = django.dispatch.Signal(); sys.stderr.write('once')",
        "jobs/__init__.py": "ALL = []\nfrom . import mails, bills",
        "jobs/mails.py": "from jobs import ALL; ALL.append('mails')",
        "jobs/bills.py": f"{MODEL}from jobs import ALL; ALL.append('bills')",
        "tools/cycle.py": "import tasks",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    program = """
import events, gc
from tools import cycle
gc.disable()
def receive(**_): pass
events.sent.connect(receive)
import jobs
assert jobs.ALL == ["mails", "bills"], jobs.ALL
assert cycle.tasks.jobs is jobs
assert len(events.sent.send(None)) == 1
"""
    code, said = run(program)
    assert (code, said.count("once")) == (0, 1), said


def test_a_program_without_django_runs_in_spite_of_the_variable(run):
    code, said = run("", variable="elsewhere.settings")
    assert code == 0 and "continuing without Django" in said, said


@pytest.mark.parametrize(
    ("program", "settings", "variable", "expected"),
    [
        (MODEL, "", "typo", "DJANGO_SETTINGS_MODULE is typo, but there is no such module"),
        ("from django.db import connection\n", "1 / 0", "conf", "setup() raised ZeroDivisionError"),
        (MODEL, "", "", "start the worker with DJANGO_SETTINGS_MODULE="),
    ],
)
def test_a_program_that_lacks_its_setup_is_told_why(run, program, settings, variable, expected):
    code, said = run(program, settings, variable)
    assert code == 1 and expected in said, said


def test_a_missing_django_is_named(run, tmp_path):
    (tmp_path / "django.py").write_text("raise ModuleNotFoundError('no django', name='django')")
    code, said = run(MODEL)
    assert code == 1 and "Django is not installed" in said and "Traceback" not in said, said
