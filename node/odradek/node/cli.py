"""The entry point of the `odradek` command, and `odradek start`, which runs a node.

`start` exits with 0 after a clean stop, 1 after a failure, and 2 for wrong usage or configuration. `server` is imported
only when a node starts, so that --help is quick. `odradek.client.cli` adds all other commands."""

from __future__ import annotations

import argparse
import os
import shlex
import sys
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Protocol

from odradek.client.cli.main import mount
from odradek.client.cli.overview import RootParser
from odradek.client.cli.parsing import CommandParser
from odradek.common.addresses import format_address, is_wildcard, split_address
from odradek.common.version import VERSION
from odradek.common.windows import IS_WINDOWS

if TYPE_CHECKING:
    from odradek.node.config import LoadedConfig, NodeConfig
    from odradek.node.runtime.reports import Listening
    from odradek.node.runtime.signals import StopSignals
    from odradek.node.runtime.supervisor import Parent

EXIT_CLEAN: Final = 0
EXIT_FAILED: Final = 1
EXIT_USAGE: Final = 2

_START_EXAMPLES: Final = """\
examples:
  odradek start                                 one node on 127.0.0.1:9092, its console on port 9644, data in ./data
  odradek start --processes auto                a broker for each core
  odradek start --config server.properties      a configuration of Apache Kafka 4 (KRaft)
  odradek start --listen 0.0.0.0:9092 --data /var/lib/odradek --set num.partitions=3

Options override `KAFKA_*` environment variables, which override the configuration file.
"""


class RunnableServer(Protocol):
    """The methods of `Server` that `odradek start` uses to run a node."""

    @property
    def addresses(self) -> Sequence[str]:
        """host:port of every client listener, once started."""

    @property
    def grpc_address(self) -> str | None:
        """host:port of the gRPC listener, once started; None if there is none."""

    @property
    def amqp_address(self) -> str | None:
        """host:port of the AMQP listener, once started; None if there is none."""

    @property
    def aws_address(self) -> str | None:
        """host:port of the listener for SQS and SNS, once started; None if there is none."""

    @property
    def console_address(self) -> str | None:
        """host:port of the console, once started; None if there is none."""

    @property
    def registry_address(self) -> str | None:
        """host:port of the schema registry, once started; None if there is none."""

    @property
    def http_access(self) -> str:
        """A line on who may read and write at the HTTP listener; "" without one."""

    async def start(self) -> None:
        """Start the node, and return once it serves clients. Raises ConfigError for an unusable configuration."""

    async def stop(self) -> None:
        """Stop the node cleanly: flush and checkpoint its logs, and close them."""

    async def failed(self) -> BaseException:
        """Wait until the node fails fatally, and return the error."""


def main(arguments: Sequence[str] | None = None, parent: Parent | None = None) -> int:
    """Run the command; the return value is the exit code. A node reports its start to `parent`, if it has one."""
    # By default gRPC prints a line for every connection that ends. It reads this variable at import.
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")
    options = _parser().parse_args(arguments)
    options.parent = parent
    if not __debug__:
        sys.stderr.write("odradek does not run under python -O, which removes its assertions\n")
        return EXIT_USAGE
    return int(options.run(options))


def _parser() -> RootParser:
    parser = RootParser()
    parser.add_argument(
        "--version", action="version", version=f"odradek {VERSION}", help="show the version and exit"
    )
    commands = parser.commands
    start = commands.add_parser(
        "start",
        help="run a node",
        description="Run a node until SIGTERM or Ctrl-C. A second signal ends the process at once.",
        epilog=_START_EXAMPLES,
    )
    start.add_argument(
        "--config",
        metavar="FILE",
        help="a configuration file with one NAME=VALUE setting per line, like Kafka's server.properties",
    )
    start.add_argument(
        "--set", metavar="NAME=VALUE", action="append", default=[], help="set one setting; repeatable"
    )
    start.add_argument("--data", metavar="DIR", help="the data directory; overrides log.dirs")
    start.add_argument(
        "--listen",
        metavar="HOST:PORT",
        help="the address for Kafka clients; overrides the setting `listeners`",
    )
    start.add_argument(
        "--grpc", metavar="HOST:PORT", help="the address for gRPC; overrides odradek.grpc.listener"
    )
    start.add_argument(
        "--processes",
        metavar="N|auto",
        help="run N brokers on this host, or one per core with auto; overrides odradek.processes; default: 1",
    )
    start.add_argument(
        "--force-voters",
        action="store_true",
        help="recover from the permanent loss of most controllers by making this node the only voter."
        " If the settings have controller.quorum.voters, first remove all other nodes from it."
        " Metadata that only the other controllers had is LOST",
    )
    start.add_argument(
        "--lost-directory",
        metavar="ID",
        action="append",
        default=[],
        help="start although a data directory is permanently lost. Take the ID from the error with"
        " which the node refuses to start. The directory's partitions"
        " start EMPTY unless they have another replica; repeatable",
    )
    start.add_argument(
        "--log-level",
        choices=("debug", "info", "warning", "error"),
        default="info",
        help="the lowest severity to log; default: info",
    )
    start.set_defaults(run=_start)
    commands.add_parser(
        "make-secrets", help="create certificates and a password for a cluster", fill=_fill_secrets
    )
    commands.add_parser(
        "migrate",
        help="copy topics and groups from a running Kafka, keeping their offsets",
        fill=_fill_migrate,
    )
    mount(commands, parser)
    return parser


def _fill_secrets(parser: CommandParser) -> None:
    from odradek.node.security.tls.make_secrets import fill

    fill(parser)


def _fill_migrate(parser: CommandParser) -> None:
    from odradek.migrate.command import fill

    fill(parser)


def _start(options: argparse.Namespace) -> int:
    if IS_WINDOWS:
        sys.stderr.write(
            "odradek: a node does not run on Windows: start it in WSL or Docker (docs/start/install.md)."
            " All other commands work here\n"
        )
        return EXIT_USAGE
    from odradek.node.config import ConfigError, load_config
    from odradek.node.config.load import intended_log_format
    from odradek.node.config.temporary_dirs import refuse_empty_default_dir
    from odradek.node.runtime.output import open_missing_streams

    open_missing_streams()
    parent: Parent | None = options.parent
    try:
        loaded = load_config(
            file=options.config,
            environ=os.environ,
            assignments=options.set,
            data=options.data,
            listen=options.listen,
            grpc=options.grpc,
            processes=options.processes,
        )
        refuse_empty_default_dir(loaded.config)
    except ConfigError as error:
        _start_log(options, intended_log_format(options.config, os.environ, options.set), parent)
        return _refuse(str(error), parent)
    _start_log(options, loaded.config.value("odradek.log.format"), parent)
    _log_notes(loaded)
    open_node = partial(
        _open_broker, force_voters=options.force_voters, lost_directories=options.lost_directory
    )
    if loaded.config.value("odradek.processes") != "1":
        from odradek.node.config.processes import process_configs, process_count
        from odradek.node.runtime.machine_limits import allowed_bytes, allowed_cpus

        try:
            if (count := process_count(loaded.config, allowed_cpus(), allowed_bytes())) > 1:
                return _run_processes(process_configs(loaded.config, count), options)
        except ConfigError as error:
            return _refuse(loaded.explain(str(error)), parent)
    return run_node(loaded.config, open_node, loaded.explain, parent)


def _start_log(options: argparse.Namespace, log_format: object, parent: Parent | None) -> None:
    from odradek.node.runtime.log import configure_logging
    from odradek.node.runtime.output import STDERR, NonBlockingOutput

    process = parent.name if parent else ""
    configure_logging(options.log_level, NonBlockingOutput(STDERR), process, str(log_format))


def _open_broker(config: NodeConfig, **options: Any) -> RunnableServer:
    from odradek.node.server.server import Server

    return Server(config, **options)


def _run_processes(configs: Sequence[NodeConfig], options: argparse.Namespace) -> int:
    """Run a node for each configuration in a child process, and return the exit code. Raises ConfigError."""
    from odradek.node.runtime.reports import Registered
    from odradek.node.server.processes import HostProcesses
    from odradek.node.server.server import Server  # before the fork, so that all processes share it
    from odradek.node.server.shared_port import open_shared_ports
    from odradek.storage.disk.descriptors import raise_limit

    raise_limit()
    shared_ports = open_shared_ports(configs[0])

    def run(config: NodeConfig, is_restart: bool, parent: Parent) -> int:
        inlets = {port.name: port.inlet_of(config.node_id) for port in shared_ports}
        _start_log(options, config.value("odradek.log.format"), parent)
        # What the operator has confirmed holds for this start, not for whatever is lost later.
        open_node = partial(
            Server,
            force_voters=options.force_voters and config is configs[0] and not is_restart,
            lost_directories=() if is_restart else options.lost_directory,
            on_registered=partial(parent.send, Registered()),
            inlets=inlets,
        )
        return run_node(config, open_node, parent=parent)

    def announce(serving: Sequence[Listening]) -> None:
        ports = [str(split_address(node.addresses[0])[1]) for node in serving]
        _announce(configs[0], serving[0], options.parent, ports)

    return EXIT_CLEAN if HostProcesses(configs, run, announce, shared_ports).run() else EXIT_FAILED


def _announce(
    config: NodeConfig, listening: Listening, parent: Parent | None, ports: Sequence[str] = ()
) -> None:
    """Tell the supervisor, or else the user, that clients can connect."""
    from odradek.node.runtime.log import in_log_format
    from odradek.node.runtime.output import STDOUT, NonBlockingOutput

    if parent is None:
        addresses, grpc, console, http_access, amqp, registry, aws = listening
        texts = [announcement(config, addresses, grpc, ports, console, http_access, amqp, registry, aws)]
        if config.value("odradek.log.format") == "json":
            texts = texts[0].splitlines(keepends=True)
        NonBlockingOutput(STDOUT).write("".join(in_log_format(text, "INFO") for text in texts))
    else:
        parent.send(listening)


def console_url(config: NodeConfig, address: str | None) -> str | None:
    """Return the URL at which a browser on this machine finds the console of the HTTP listener at `address`."""
    from odradek.node.config.listeners import HTTP_LISTENER

    if address is None:
        return None
    return f"{'https' if config.security_of(HTTP_LISTENER).uses_tls else 'http'}://{_reachable(address)}/"


def amqp_url(config: NodeConfig, address: str | None) -> str | None:
    """Return the URL, without a login, at which a program on this machine finds the AMQP listener at `address`."""
    from odradek.node.config.listeners import AMQP_LISTENER

    if address is None:
        return None
    return f"{'amqps' if config.security_of(AMQP_LISTENER).uses_tls else 'amqp'}://{_reachable(address)}"


def aws_url(config: NodeConfig, address: str | None) -> str | None:
    """Return the endpoint at which a program on this machine finds the listener for SQS and SNS at `address`."""
    from odradek.node.config.listeners import AWS_LISTENER

    if address is None:
        return None
    return f"{'https' if config.security_of(AWS_LISTENER).uses_tls else 'http'}://{_reachable(address)}"


def _reachable(address: str) -> str:
    """Replace a wildcard host, to which a client cannot connect."""
    host, port = split_address(address)
    return f"localhost:{port}" if is_wildcard(host) else address


def _refuse(reason: str, parent: Parent | None) -> int:
    """Tell the supervisor, or else the user, why the node does not start. Returns the exit code."""
    from odradek.node.runtime.log import in_log_format

    if parent is None:
        sys.stderr.write(in_log_format(f"odradek: {reason}\n", "ERROR"))
    else:
        from odradek.node.runtime.reports import StartFailed

        parent.send(StartFailed(reason))
    return EXIT_USAGE


def run_node(
    config: NodeConfig,
    open_node: Callable[[NodeConfig], RunnableServer],
    explain: Callable[[str], str] = str,
    parent: Parent | None = None,
) -> int:
    """Run a node on a new event loop until a signal or a failure, and return the exit code.

    `explain` extends an error message with where the settings that it names were given."""
    import asyncio

    from odradek.storage.disk.descriptors import raise_limit

    raise_limit()
    if config.remote_storage_url:
        from odradek.common.heaps import share_one_heap

        share_one_heap()  # the blocks of its cache come from many threads
    with asyncio.Runner(loop_factory=_loop_factory()) as runner:
        return runner.run(_live(config, open_node, explain, parent))


def _loop_factory() -> Callable[[], Any] | None:
    """Return uvloop's event loop factory if it is installed, else asyncio's own."""
    try:
        import uvloop
    except ImportError:
        return None
    factory: Callable[[], Any] = uvloop.new_event_loop
    return factory


async def _live(
    config: NodeConfig,
    open_node: Callable[[NodeConfig], RunnableServer],
    explain: Callable[[str], str],
    parent: Parent | None,
) -> int:
    """Start a node, print its addresses, wait for a signal or a failure, and stop it. Returns the exit code."""
    import asyncio
    import logging

    from odradek.node.config import ConfigError
    from odradek.node.runtime.garbage import GarbageCollector
    from odradek.node.runtime.long_turns import LongTurns
    from odradek.node.runtime.reports import Listening
    from odradek.node.runtime.signals import StopSignals
    from odradek.storage.disk.port import DiskError

    log = logging.getLogger("odradek.node")
    loop = asyncio.get_running_loop()
    with StopSignals(loop, is_supervised=parent is not None) as signals, GarbageCollector(loop) as collector:
        waiting = [asyncio.ensure_future(_asked(signals))]
        try:
            node = open_node(config)
            waiting.append(asyncio.ensure_future(_failure(node)))
            started = asyncio.ensure_future(node.start())
            # Watch for signals too: a node of a cluster starts only with a quorum, which may never form.
            await asyncio.wait([started, *waiting], return_when=asyncio.FIRST_COMPLETED)
            if started.done():
                started.result()
                collector.on_started()
                console = console_url(config, node.console_address)
                amqp = amqp_url(config, node.amqp_address)
                registry = console_url(config, node.registry_address)
                aws = aws_url(config, node.aws_address)
                listening = Listening(
                    node.addresses, node.grpc_address, console, node.http_access, amqp, registry, aws
                )
                _announce(config, listening, parent)
            with LongTurns(loop):
                done, _ = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            code, text = next(iter(done)).result()
            log.log(logging.INFO if code == EXIT_CLEAN else logging.ERROR, "stopping: %s", text)
            if started.done():
                await node.stop()
            else:
                started.cancel()
                await asyncio.wait([started])
        except ConfigError as error:
            return _refuse(explain(str(error)), parent)
        except DiskError as error:
            log.error("the node failed: %s", error)
            return EXIT_FAILED
        except Exception:
            log.exception("the node failed")
            return EXIT_FAILED
        finally:
            for one in waiting:
                one.cancel()
        log.info("stopped")
        return code


async def _asked(signals: StopSignals) -> tuple[int, str]:
    number = await signals.wait()
    hint = "; a second signal ends the process at once" if signals.killing else ""
    return EXIT_CLEAN, f"{number.name} received{hint}"


async def _failure(node: RunnableServer) -> tuple[int, str]:
    reason = await node.failed()
    return EXIT_FAILED, f"the node stops after an error: {reason!r}"


def _program() -> str:
    """Return the name by which the user can run this command: with its folder if that is not on the PATH."""
    import shutil

    path = sys.argv[0]
    if os.path.basename(path) != "odradek" or shutil.which("odradek") is not None:
        return "odradek"
    return min(os.path.relpath(path), path, key=len)


def _queue_protocols(config: NodeConfig, amqp: str | None, aws: str | None) -> str:
    """Return the lines on where AMQP, SQS and SNS are, or on how a standalone node gets them."""
    is_standalone = not config.is_set("process.roles")
    lines = ""
    if amqp:
        lines += f"For RabbitMQ's clients and Celery: {amqp}\n"
    elif is_standalone and not config.is_set("odradek.amqp.listener"):
        lines += "AMQP is off. To turn it on, set odradek.amqp.listener=127.0.0.1:5672\n"
    if aws:
        lines += f"For clients of SQS and SNS: {aws}\n"
    elif is_standalone and not config.is_set("odradek.aws.listener"):
        lines += "SQS and SNS are off. To turn them on, set odradek.aws.listener=127.0.0.1:9324\n"
    return lines


def announcement(
    config: NodeConfig,
    addresses: Sequence[str],
    grpc: str | None = None,
    ports: Sequence[str] = (),
    console: str | None = None,
    http_access: str = "",
    amqp: str | None = None,
    registry: str | None = None,
    aws: str | None = None,
) -> str:
    """Build the text that is printed when clients can connect: the addresses, and commands to try. With several
    processes, `ports` has the first port of each."""
    import google_crc32c

    from odradek.common.native import WHY_NOT_COMPILED

    core = f"pure Python, slower: {WHY_NOT_COMPILED}" if WHY_NOT_COMPILED else "compiled core"
    if google_crc32c.implementation == "python":
        core += "; checksums in pure Python, much slower: google-crc32c lacks its C extension"
    server = _reachable(addresses[0]) if addresses else "nowhere"
    listed = ", ".join(ports if len(ports) < 5 else [*ports[:2], "...", ports[-1]])
    first = (
        f"odradek {VERSION} ({core}): node {config.node_id} is listening on {', '.join(addresses)}"
        f"{f', for gRPC on {grpc}' if grpc else ''},"
        f" data in {', '.join(os.path.abspath(directory) for directory in config.log_dirs)}"
        f"{f', with {len(ports)} processes on the ports {listed}' if ports else ''}\n"
    )
    if console:
        first += f"Console: {console}\n"
    if http_access:
        first += f"{http_access}\n"
    if registry:
        first += f"Schema registry: {registry.rstrip('/')}\n"
    first += _queue_protocols(config, amqp, aws)
    if not config.is_broker or config.value("odradek.log.format") == "json":
        return first
    if config.client_listeners[0].protocol != "PLAINTEXT":
        return f"{first}Try it:\n  {_program()} doctor --help  (clients need TLS or a login: docs/secure/security.md)\n"
    if grpc:
        # The first listener may advertise addresses that only clients outside the nodes' network reach.
        internal = config.grpc_internal
        grpc = _reachable(format_address(*internal) if internal and internal[1] else grpc)
        flag = "" if grpc in ("localhost:50051", "127.0.0.1:50051") else f" -s {shlex.quote(grpc)}"
        program = _program()
        own = f"  echo hello | {program} produce greetings{flag}; {program} consume greetings -e{flag}\n"
    else:
        own = "  (the odradek command needs gRPC: start with --grpc HOST:PORT)\n"
    return (
        f"{first}Try it:\n{own}"
        f"  echo hello | kcat -P -b {shlex.quote(server)} -t greetings;"
        f" kcat -C -e -b {shlex.quote(server)} -t greetings\n"
        '  python -c "from confluent_kafka import Producer; p ='
        f" Producer({{'bootstrap.servers': '{server}'}});"
        " p.produce('greetings', 'hello'); p.flush()\"\n"
    )


def _log_notes(loaded: LoadedConfig) -> None:
    import logging

    log = logging.getLogger("odradek.node.config")
    for note in loaded.notes:
        log.log(logging.WARNING if note.is_warning else logging.INFO, note.text)
