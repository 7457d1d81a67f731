"""A site of three nodes with TLS, passwords and ACLs, and the commands that an operator runs against it."""

import json
import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import requests
from tests.compat.cluster.disaster.applications import Login
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.servers import HOST, quiet_ports
from tests.support.security.pki import Authority

from odradek.node.security.authorization.access import STANDARD_AUTHORIZER

PROGRAM = Path(sys.executable).parent / "odradek"
PATIENCE_S = 300
_LISTENERS = ("SASL_SSL", "NODES", "grpc", "http", "amqp")


class Command:
    """`odradek` as a process. As a context manager it kills what still runs."""

    def __init__(self, words, log, environment, typed=""):
        self.log = log
        with log.open("w") as output:
            self.process = subprocess.Popen(
                [PROGRAM, *words],
                env=environment,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                text=True,
            )
        with self.process.stdin as keyboard:
            keyboard.write(typed)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    @property
    def output(self):
        return self.log.read_text()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def ended(self, *codes):
        assert self.process.wait(PATIENCE_S) in (codes or (0,)), self.output
        return self.output


class Site(Cluster):
    """Each site has its own CA and administrator's password. Clients of `PLAINTEXT`, like `Cluster`, may do nothing."""

    def __init__(self, folder, bucket_keys):
        folder.mkdir()
        self.name = folder.name
        self._ca = Authority(folder)
        self._ports = {node: dict(zip(_LISTENERS, quiet_ports(len(_LISTENERS)))) for node in (1, 2, 3)}
        self._environment = os.environ | bucket_keys | {"ODRADEK_CONFIG": str(folder / "profiles.toml")}
        self._command_count = 0
        properties = self._ca.node_properties(self._ca.issue("CN=node")) | {
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,NODES:SSL,CONTROLLER:SSL",
            "inter.broker.listener.name": "NODES",
            "ssl.client.auth": "required",
            "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "odradek.scram.users": f"SCRAM-SHA-512=[name=admin,password={self.name}-secret]",
            "authorizer.class.name": STANDARD_AUTHORIZER,
            "super.users": "User:admin;User:CN=node",
            "default.replication.factor": "3",
            "min.insync.replicas": "2",
            "group.initial.rebalance.delay.ms": "0",
        }
        super().__init__(OdradekFromFile(), folder, 3, properties)
        password = folder / "admin.password"
        password.write_text(f"{self.name}-secret")
        self.run(
            f"profile create {self.name} -s {self.login('admin').grpc} --tls-ca {self._ca.file} --username admin"
            f" --password-file {password}"
        )
        self.run(f"profile use {self.name}")

    def properties_of(self, node, port=None):
        properties = super().properties_of(node, port)
        ports = self._ports[node]
        for name in "listeners", "advertised.listeners":
            properties[name] += f",SASL_SSL://{HOST}:{ports['SASL_SSL']},NODES://{HOST}:{ports['NODES']}"
        for name in "grpc", "http", "amqp":
            properties[f"odradek.{name}.listener"] = f"{HOST}:{ports[name]}"
        return properties

    def login(self, user):
        def addresses(listener):
            return ",".join(f"{HOST}:{ports[listener]}" for ports in self._ports.values())

        return Login(
            user=user,
            password=f"{self.name if user == 'admin' else user}-secret",
            ca=self._ca.file,
            kafka=addresses("SASL_SSL"),
            grpc=addresses("grpc"),
            http=addresses("http"),
            amqp=addresses("amqp"),
        )

    def command(self, line, typed=""):
        """Start `odradek LINE` as the administrator."""
        words = shlex.split(line)
        self._command_count += 1
        log = self.folder / f"{self._command_count:02}-{'-'.join(words[:2])}.log"
        return Command(words, log, self._environment, typed)

    def run(self, line, *codes, typed=""):
        with self.command(line, typed) as command:
            return command.ended(*codes)

    def wipe(self):
        self.kill_all()
        for server in self.nodes.values():
            shutil.rmtree(server.properties["log.dirs"])

    def doctor(self):
        return json.loads(self.run("doctor --watch 0 -o json", 0, 1, 5))["findings"]

    def console_findings(self):
        return self._ask(self.running[0], "POST", "console/findings", json={}).json()["findings"]

    def gauges(self):
        """The series of backups and standbys that the running nodes serve, by their names."""
        found = {}
        for node in self.running:
            for line in self._ask(node, "GET", "metrics").text.splitlines():
                if line.startswith(("odradek_backup_", "odradek_standby_")):
                    found[line.partition("{")[0].removeprefix("odradek_")] = float(line.split()[-1])
        return found

    def _ask(self, node, method, path, **options):
        admin = self.login("admin")
        url = f"https://{HOST}:{self._ports[node]['http']}/{path}"
        answer = requests.request(
            method, url, auth=(admin.user, admin.password), verify=admin.ca, timeout=PATIENCE_S, **options
        )
        answer.raise_for_status()
        return answer
