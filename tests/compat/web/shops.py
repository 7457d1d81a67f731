"""The programs of client/examples/web, run in a copy with the commands of their guide and their README."""

from __future__ import annotations

import http.client
import os
import shutil
import sys
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, NamedTuple

import psycopg
from tests.support.clients.toolchains import run
from tests.support.places import ROOT
from tests.support.processes.postgres import Postgres
from tests.support.processes.programs import PATIENCE_S, Program, wait_for
from tests.support.processes.servers import HOST, Odradek, Server, free_port

EXAMPLES = ROOT / "client" / "examples" / "web"
PAGE = ROOT / "docs" / "use" / "web-applications.md"
RELAY = "python relay.py"
INSTRUCTIONS = PAGE.read_text(encoding="utf-8") + (EXAMPLES / "README.md").read_text(encoding="utf-8")


class Framework(NamedTuple):
    """The commands of one shop. `listen` is the option that the tests add to `web`."""

    variables: str
    create_tables: list[str]
    web: str
    listen: str
    worker: str


DJANGO = Framework(
    variables="DJANGO_SETTINGS_MODULE=django_shop.settings",
    create_tables=["python -m django makemigrations django_shop", "python -m django migrate"],
    web="gunicorn 'django.core.wsgi:get_wsgi_application()'",
    listen=f"--bind {HOST}:{{port}}",
    worker="odradek worker django_shop.worker:worker",
)
FASTAPI = Framework(
    variables="",
    create_tables=['psql "$DATABASE_URL" -f fastapi_shop/schema.sql'],
    web="uvicorn fastapi_shop.views:app",
    listen="--port {port}",
    worker="odradek worker fastapi_shop.worker:worker",
)


class GrpcNode(Server):
    """A node that serves gRPC, and is not started yet."""

    def __init__(self, folder: Path) -> None:
        self.grpc_address = f"{HOST}:{free_port()}"
        super().__init__(Odradek(), folder, {"odradek.grpc.listener": self.grpc_address})


class Deployment(ExitStack):
    """A copy of the examples, and the environment in which they run. At its end it kills its programs."""

    def __init__(self, folder: Path, variables: str) -> None:
        super().__init__()
        self._folder = shutil.copytree(EXAMPLES, folder / "examples")
        self._variables = variables
        self._port = free_port()

    def run(self, command: str) -> str:
        return run(self._shell(command), timeout_s=PATIENCE_S)

    def program(self, name: str, command: str, options: str = "") -> Program:
        assert command in INSTRUCTIONS, f"neither the guide nor the README has the command {command}"
        line = f"exec {command} {options.format(port=self._port)}"
        return self.enter_context(Program(self._shell(line), self._folder / f"{name}.log"))

    def log_of(self, name: str) -> str:
        return (self._folder / f"{name}.log").read_text(errors="replace")

    def serve(self, command: str, listen: str) -> Program:
        web = self.program("web", command, listen)
        web.start()
        self.callback(web.stop)  # SIGKILL would leave gunicorn's children behind
        wait_for(self._is_serving, "the web server", web)
        return web

    def post(self, target: str) -> int:
        """Return the status of a request to the web server."""
        with closing(http.client.HTTPConnection(HOST, self._port, timeout=PATIENCE_S)) as connection:
            connection.request("POST", target)
            return connection.getresponse().status

    def _is_serving(self) -> bool:
        try:
            return self.post("/") == 404
        except ConnectionRefusedError:
            return False

    def _shell(self, line: str) -> list[str]:
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        return ["sh", "-ec", f"cd '{self._folder}'; export PATH='{path}' {self._variables}; {line}"]


class Shop(Deployment):
    """A shop whose tables exist. None of its programs is started."""

    def __init__(self, folder: Path, framework: Framework, postgres: Postgres, server: str) -> None:
        super().__init__(folder, f"DATABASE_URL={postgres.url} ODRADEK_SERVER={server} {framework.variables}")
        self._url = postgres.url
        for command in framework.create_tables:
            assert command in INSTRUCTIONS, command
            self.run(command)
        self.relay = self.program("relay", RELAY)
        self.worker = self.program("worker", framework.worker)

    def sql(self, statement: str, *values: object) -> list[Any]:
        """Run a statement in a transaction of its own, and return its rows."""
        with psycopg.connect(self._url) as db:
            cursor = db.execute(statement, values)
            return cursor.fetchall() if cursor.description else []

    def count(self, rows: str) -> int:
        return self.sql(f"SELECT count(*) FROM {rows}")[0][0]
