"""A private RabbitMQ, for the tests and benchmarks that compare Odradek with it."""

import contextlib
import os
import secrets
import shutil
import socket
import subprocess
from pathlib import Path

from tests.support.processes.clusters import Cluster
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until


class ToolMissing(Exception):
    """The message says what to install."""


def _hosts(properties):
    """The address of each node, by its id as a string."""
    voters = (voter.split("@") for voter in properties["controller.quorum.voters"].split(","))
    return {node_id: address.rpartition(":")[0] for node_id, address in voters}


def node_name(node_id, host):
    return f"private{node_id}@{'localhost' if host == HOST else host}"


class RabbitMq:
    """The `rabbitmq-server` on the PATH with its defaults, and none of the files or ports of a system service."""

    name = "rabbitmq"

    def __init__(self, plugins=(), settings=()):
        """`settings` are further lines of rabbitmq.conf."""
        self._plugins = plugins
        self._settings = settings
        found = shutil.which("rabbitmq-server") or shutil.which("rabbitmq-server", path="/usr/sbin")
        if found is None or shutil.which("epmd") is None:
            raise ToolMissing(
                "rabbitmq-server or epmd is not on the PATH. Install the package rabbitmq-server"
            )
        # conda-forge has the matching Erlang in the same folder, and the system may have another one.
        self._path = os.pathsep.join([str(Path(found).parent), os.environ["PATH"]])
        # Packages link to a wrapper, which would switch to the user and the folders of the service.
        self._script = Path(found).resolve().with_name("rabbitmq-server").resolve()
        (plugin,) = self._script.parent.parent.glob("plugins/rabbit_common-*")
        self.version = plugin.name.partition("-")[2].removesuffix(".ez")
        self.epmd_port = free_port()
        self._cookie = secrets.token_hex()

    def prepare(self, folder, port, properties):
        """`properties` are those that `Cluster` makes for Kafka. They say which nodes there are, and where.

        If they have Odradek's HTTP listener, the management plugin listens there."""
        hosts = _hosts(properties)
        lines = [f"listeners.tcp.1 = {hosts[properties['node.id']]}:{port}", *self._settings]
        plugins = list(self._plugins)
        if http := properties.get("odradek.http.listener"):
            plugins.append("rabbitmq_management")
            lines += f"management.tcp.ip = {HOST}", f"management.tcp.port = {http.rpartition(':')[2]}"
        if len(hosts) > 1:
            lines.append("cluster_formation.peer_discovery_backend = classic_config")
            for node_id, host in hosts.items():
                lines.append(f"cluster_formation.classic_config.nodes.{node_id} = {node_name(node_id, host)}")
        (folder / "rabbitmq.conf").write_text("".join(f"{line}\n" for line in lines))
        cookie = folder / ".erlang.cookie"
        cookie.touch(0o600)
        cookie.write_text(self._cookie)
        (folder / "enabled_plugins").write_text(f"[{','.join(plugins)}].\n")

    def command(self, folder, port, properties):
        return [*self._environment(folder, properties), str(self._script)]

    def tool(self, name, folder, properties):
        """The command of a tool such as `rabbitmq-queues`, for that node."""
        return [*self._environment(folder, properties), str(self._script.with_name(name))]

    def _environment(self, folder, properties):
        host = _hosts(properties)[properties["node.id"]]
        interface = "{" + host.replace(".", ",") + "}"
        settings = {
            "NODENAME": node_name(properties["node.id"], host),
            "USE_LONGNAME": "false" if host == HOST else "true",  # to Erlang, an address is a long name
            "DIST_PORT": free_port(),
            "CONFIG_FILE": folder / "rabbitmq.conf",
            "ADVANCED_CONFIG_FILE": folder / "advanced.config",
            "CONF_ENV_FILE": folder / "rabbitmq-env.conf",
            "ENABLED_PLUGINS_FILE": folder / "enabled_plugins",
            "MNESIA_BASE": folder / "data",
            "LOG_BASE": folder,
            "LOGS": "-",
            "ALLOW_INPUT": "true",  # the script then becomes the server, and does not fork it
            "SERVER_ADDITIONAL_ERL_ARGS": f"-noinput -kernel inet_dist_use_interface {interface}",
        }
        erlang = [f"HOME={folder}", f"ERL_EPMD_ADDRESS={host}", f"ERL_EPMD_PORT={self.epmd_port}"]
        return [
            "env",
            f"PATH={self._path}",
            *erlang,
            *(f"RABBITMQ_{name}={one}" for name, one in settings.items()),
        ]


class Rival(Cluster):
    """The nodes of NATS or RabbitMQ. They serve when their ports are open."""

    _epmd = None

    def start(self):
        if isinstance(self.flavour, RabbitMq):  # else Erlang starts a daemon that outlives the run
            command = ["epmd", "-address", HOST, "-port", str(self.flavour.epmd_port)]
            self._epmd = subprocess.Popen(command, stderr=subprocess.DEVNULL)  # it complains of the probe
            self._await_port(self.flavour.epmd_port, 10)
        return super().start()

    def await_serving(self, timeout_s):
        for server in self.nodes.values():
            self._await_port(server.port, timeout_s)

    def _await_port(self, port, timeout_s):
        def is_open():
            self._refuse_ended()
            with socket.socket() as probe:
                return probe.connect_ex((HOST, port)) == 0

        wait_until(is_open, timeout_s, f"{self.flavour.name} on port {port}")

    def kill_all(self):
        super().kill_all()
        if self._epmd:
            self._epmd.kill()
            self._epmd.wait()


@contextlib.contextmanager
def running_rabbitmq(folder, plugins=(), settings=()):
    """Starts a RabbitMQ with its files in the folder, and yields its port. The user and password are `guest`."""
    with Rival(RabbitMq(plugins, settings), folder, nodes=1) as rival:
        rival.start()
        yield rival.nodes[1].port
