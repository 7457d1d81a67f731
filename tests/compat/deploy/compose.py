"""Runs a compose file without a container engine. Each service is deploy/entrypoint.sh in Linux namespaces of its own.

A service has its address, its name, its volumes and the variables of the image. Published ports are in one more network
namespace, which stands for the host: `on_host` runs a client there. Nothing outside the folder changes.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shlex
import subprocess
import sys
import time
from functools import partial
from pathlib import Path

from tests.support.places import ROOT

BIN = Path(sys.executable).parent
WAIT_S = 90
_BRIDGE = "ip link set lo up; ip link add bridge0 up type bridge; ip address add 10.89.0.1/24 dev bridge0"
AMQP_ROUND_TRIP = """
import ssl, sys, pika
ca, user, password, *urls = sys.argv[1:]
def channel(url):
    to = pika.URLParameters(url)
    to.credentials = pika.PlainCredentials(user, password)
    to.ssl_options = to.ssl_options and pika.SSLOptions(ssl.create_default_context(cafile=ca), to.host)
    return pika.BlockingConnection(to).channel()
for url in urls:
    sender = channel(url)
    sender.confirm_delivery()
    sender.queue_declare("work", durable=True)
    sender.basic_publish("", "work", "hello")
messages = channel(urls[0]).consume("work", auto_ack=True, inactivity_timeout=30)
print(*(next(messages)[2].decode() for _ in urls))
"""
"""A program that publishes a message at each URL, and prints those that it then gets at the first."""


def why_not() -> str:
    """Empty where this system lets a user make the namespaces."""
    done = subprocess.run(["sh", "-c", f"unshare -Urnm sh -ec '{_BRIDGE}'"], capture_output=True, text=True)
    return done.stderr if done.returncode else ""


class Compose:
    """`services`: as in the file, with further host names in `aliases`. The source of a volume is a folder in `folder`,
    or an absolute path."""

    def __init__(self, services: dict, folder: Path) -> None:
        self.services, self.folder = services, folder
        self._addresses = {name: f"10.89.0.{number}" for number, name in enumerate(services, 2)}
        self._running: dict[str, subprocess.Popen] = {}

    def __enter__(self) -> Compose:
        lines = [
            f"{self._addresses[name]} {name} {' '.join(service.get('aliases', ()))}\n"
            for name, service in self.services.items()
        ]
        (self.folder / "hosts").write_text("".join(["127.0.0.1 localhost\n", *lines]))
        published = [
            "{1}:{0}:{2}".format(self._addresses[name], *_with_defaults(ports).split(":")[-2:])
            for name, service in self.services.items()
            for ports in service.get("ports", ())
        ]
        script = f"{_BRIDGE}; exec {shlex.join([sys.executable, '-m', __name__, *published])}"
        self._host = subprocess.Popen(
            ["unshare", "-Urn", "sh", "-ec", script], cwd=ROOT, stdout=subprocess.PIPE
        )
        assert self._host.stdout.readline() == b"published\n"
        self._enter = ["nsenter", "-t", str(self._host.pid), "-U", "-n", "--preserve-credentials"]
        return self

    def __exit__(self, *_) -> None:
        for process in (*self._running.values(), self._host):
            process.kill()
            process.communicate()
        for name in self._running:
            sys.stdout.write(f"== {name}\n{self.log(name)[-3000:]}")  # shown where the test failed

    def up(self) -> None:
        """Runs the services with a command to their end, and the others until they are healthy. No profile is on."""
        services = {name: service for name, service in self.services.items() if "profiles" not in service}
        nodes = [name for name, service in services.items() if "command" not in service]
        for name in services.keys() - nodes:
            assert self.start(name).wait(WAIT_S) == 0
        for name in nodes:
            self.start(name)
        for name in nodes:
            self.wait_until_healthy(name)

    def start(self, name: str) -> subprocess.Popen:
        if former := self._running.get(name):
            # Closing sockets keep a killed service's network alive, and it would refuse connections to the new one.
            self.on_host("ip", "link", "delete", f"port{former.pid}")
        service, host, own = self.services[name], self._host.pid, self.folder / f"{name}.layers"
        own.mkdir(exist_ok=True)
        steps = [f"hostname {service.get('hostname', '0123456789ab')}", f"mount -t tmpfs layers {own}"]
        for number, path in enumerate(("/etc", "/var/lib")):
            upper, work = f"{own}/upper{number}", f"{own}/work{number}"
            steps += [f"mkdir {upper} {work}"]
            steps += [f"mount -t overlay layer -o lowerdir={path},upperdir={upper},workdir={work} {path}"]
        steps += [f"mount --bind {self.folder}/hosts /etc/hosts"]
        for volume in service.get("volumes", ()):
            source, target, *mode = volume.split(":")
            steps += [f"mkdir -p {self.folder / source} {target}"]
            steps += [f"mount --bind -o {mode[0] if mode else 'rw'} {self.folder / source} {target}"]
        steps += [
            f"ip link add eth0 type veth peer name port$$ netns {host}",
            f"nsenter -t {host} -n ip link set port$$ master bridge0 up",
            f"ip address add {self._addresses[name]}/24 dev eth0; ip link set eth0 up; ip link set lo up",
        ]
        entrypoint = service.get("entrypoint", ["sh", f"{ROOT}/deploy/entrypoint.sh"])
        steps += [f"exec {shlex.join(entrypoint)} {service.get('command', '')}"]
        with (self.folder / f"{name}.log").open("ab") as log:
            command = [*self._enter, "unshare", "-nmu", "sh", "-ec", "\n".join(steps)]
            self._running[name] = subprocess.Popen(command, env=self._environ(name), stdout=log, stderr=log)
        return self._running[name]

    def kill(self, name: str) -> None:
        self._running[name].kill()
        self._running[name].wait()

    def stop(self, name: str) -> None:
        self._running[name].terminate()
        assert self._running[name].wait(WAIT_S) == 0

    def inside(self, name: str, *command: str) -> subprocess.CompletedProcess:
        """Runs a command with the network, the files and the variables of a service."""
        enter = [*self._enter, "nsenter", "-t", str(self._running[name].pid), "-n", "-m"]
        return subprocess.run(
            [*enter, *command], env=self._environ(name), capture_output=True, text=True, timeout=WAIT_S
        )

    def wait_until_healthy(self, name: str) -> None:
        process, deadline = self._running[name], time.monotonic() + WAIT_S
        inside = [*self._enter, "nsenter", "-t", str(process.pid), "-n"]
        check = [*inside, sys.executable, "-S", f"{ROOT}/deploy/healthcheck.py"]
        while (done := subprocess.run(check, env=self._environ(name), capture_output=True)).returncode:
            assert process.poll() is None and time.monotonic() < deadline, (name, done.stdout, done.stderr)
            time.sleep(0.5)

    def on_host(self, *command: str, text: str = "") -> subprocess.CompletedProcess:
        """`text` is the input. The variables of the test run do not reach the command."""
        environ = {"PATH": f"{BIN}:{os.environ['PATH']}", "HOME": str(self.folder)}
        return subprocess.run(
            [*self._enter, *command], input=text, env=environ, capture_output=True, text=True, timeout=WAIT_S
        )

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text()

    def _environ(self, name: str) -> dict[str, str]:
        of_image = dict(re.findall(r"(KAFKA_\w+)=(\S+)", (ROOT / "deploy" / "Dockerfile").read_text()))
        given = {
            variable: _with_defaults(value)
            for variable, value in self.services[name].get("environment", {}).items()
            if value is not None
        }
        return {"PATH": f"{BIN}:{os.environ['PATH']}"} | of_image | given


def _with_defaults(value: object) -> str:
    """What Compose makes of a value when no variable is set."""
    return re.sub(r"\$\$|\$\{\w+:-(.*?)\}", lambda found: found[1] or "$", str(value))


async def _publish(ports: list[str]) -> None:
    async def copy(reader, writer):
        with contextlib.suppress(OSError), contextlib.closing(writer):
            while data := await reader.read(65536):
                writer.write(data)
                await writer.drain()

    async def forward(address, port, reader, writer):
        with contextlib.suppress(OSError), contextlib.closing(writer):
            far_reader, far_writer = await asyncio.wait_for(asyncio.open_connection(address, port), 1)
            await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))

    for outer, address, inner in (text.split(":") for text in ports):
        await asyncio.start_server(partial(forward, address, inner), "127.0.0.1", int(outer))
    os.write(1, b"published\n")
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(_publish(sys.argv[1:]))
