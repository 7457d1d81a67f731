"""Supervises the processes of `odradek start --processes`: starts them in order, restarts them, and stops them.

The first process starts alone. It checks the settings and the directories, so that a mistake is reported once and
nothing is written to a wrong place. It may be the only controller, so it stops last.

The same loop serves the ports that the processes share (`server/shared_port`). Their clients are closed before any
process stops, because what they have sent may be on its way to a queue that another process leads.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from odradek.common.clock import monotonic
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.config.processes import port_offset
from odradek.node.runtime.reports import Listening, Registered, StartFailed
from odradek.node.runtime.supervisor import Exited, Parent, StopRequestedError, Supervisor
from odradek.node.server.shared_port import SharedPort

FIRST_PAUSE_S = 0.1
PAUSE_S_MAX: Final = 10.0
STEADY_S: Final = 30.0
"""After a process has run for so long, the pause before its restart is the shortest again."""
FAILED_STARTS_MAX: Final = 6
"""The restarts of one process that may fail in a row. Another program may have its port for a moment."""
DRAIN_S: Final = 5.0
"""How long a stop waits for the processes to close the clients of the shared ports."""

RunProcess = Callable[[NodeConfig, bool, Parent], int]
"""Runs a node in a child and returns the exit code. The second argument is true for a restart."""

log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Process:
    """One process, with its last start. `due_s` is the time of the next start, if one is planned."""

    config: NodeConfig
    due_s: float | None = None
    started_s: float = 0.0
    pause_s: float = 0.0
    failed_starts: int = 0
    listening: Listening | None = None
    refusal: str = ""


class HostProcesses:
    """Keeps the processes of one host running. `announce` gets the addresses of all, once they serve."""

    def __init__(
        self,
        configs: Sequence[NodeConfig],
        run: RunProcess,
        announce: Callable[[Sequence[Listening]], None],
        ports: Sequence[SharedPort] = (),
    ) -> None:
        self._processes = {f"node {config.node_id}": _Process(config) for config in configs}
        self._run = run
        self._announce = announce
        self._ports = ports
        self._supervisor = Supervisor()
        self._has_served = False

    def run(self) -> bool:
        """Run until a signal, or until a process cannot start, and stop all processes. Returns whether that was a clean
        stop after a signal. Raises ConfigError with the reason that a process gave for not starting."""
        next(iter(self._processes.values())).due_s = 0
        is_asked = False
        with self._supervisor as supervisor:
            try:
                self._supervise()
            except StopRequestedError:
                is_asked = True
                log.info("stopping all processes; a second signal ends them at once")
            finally:
                is_clean = self._stop()
                for name in supervisor.pids:
                    log.error("%s has not stopped, and is killed", name)
        return is_asked and is_clean

    def _supervise(self) -> None:
        while True:
            for name, process in self._processes.items():
                if process.due_s is not None and process.due_s <= monotonic():
                    process.due_s, process.started_s = None, monotonic()
                    self._supervisor.start(name, partial(self._run, process.config, self._has_served))
            match self._next_event([process.due_s for process in self._processes.values()]):
                case _, Registered():
                    for process in self._processes.values():
                        if not process.started_s:
                            process.due_s = 0
                case name, Listening() as listening:
                    self._on_listening(name, listening)
                case name, StartFailed(reason):
                    self._processes[name].refusal = reason
                case name, Exited(status):
                    if not self._plan_restart(name, status):
                        return

    def _stop(self) -> bool:
        """Close the clients of the shared ports, and stop the processes. Returns whether all stopped cleanly."""
        try:
            is_clean = self._drain_ports()
        except StopRequestedError:
            return False
        finally:
            for port in self._ports:
                port.close()
        first, *others = self._processes
        return self._supervisor.stop(others, [first]) and is_clean

    def _drain_ports(self) -> bool:
        """Returns False if a process has failed meanwhile. Raises StopRequestedError."""
        for port in self._ports:
            port.drain()
        is_clean = True
        deadline_s = monotonic() + DRAIN_S
        while monotonic() < deadline_s and not all(port.is_drained for port in self._ports):
            match self._next_event([deadline_s]):
                case _, Exited(is_clean=False):
                    is_clean = False
        return is_clean

    def _next_event(self, deadlines_s: Iterable[float | None]) -> tuple[str, object] | None:
        """Serve the ports, and wait for a child's event, for one of the deadlines or for the ports' next work."""
        readers = {}
        times = list(deadlines_s)
        for port in self._ports:
            port.advance(monotonic())
            readers.update(port.readers)
            times.append(port.due_s)
        deadline_s = min((one for one in times if one is not None), default=None)
        event = self._supervisor.next_event(deadline_s, readers)
        match event:
            case name, Exited():
                for port in self._ports:
                    port.on_exit(self._processes[name].config.node_id)
        return event

    def _on_listening(self, name: str, listening: Listening) -> None:
        self._processes[name].listening = listening
        log.info("%s serves as process %d", name, self._supervisor.pids[name])
        serving = [one.listening for one in self._processes.values() if one.listening]
        if len(serving) == len(self._processes) and not self._has_served:
            self._has_served = True
            self._announce(serving)

    def _plan_restart(self, name: str, status: int) -> bool:
        """Plan the restart of a process that has ended, or return False to end all. Raises ConfigError."""
        process, now_s = self._processes[name], monotonic()
        process.failed_starts = 0 if process.listening else process.failed_starts + 1
        refusal, process.refusal, process.listening = process.refusal, "", None
        how = f"was killed by signal {-status}" if status < 0 else f"ended with status {status}"
        if not self._has_served or process.failed_starts >= FAILED_STARTS_MAX:
            if refusal and (number := process.config.process_ids.index(process.config.node_id)):
                ports = f"its ports are higher by {port_offset(process.config, number)}"
                refusal = f"process {number + 1} cannot start ({name}; {ports}): {refusal}"
            if refusal:
                raise ConfigError(refusal)
            log.error("%s %s before all processes served: stopping the others", name, how)
            return False
        is_steady = now_s - process.started_s > STEADY_S
        process.pause_s = (
            FIRST_PAUSE_S if is_steady else min(2 * process.pause_s or FIRST_PAUSE_S, PAUSE_S_MAX)
        )
        process.due_s = now_s + process.pause_s
        log.warning(
            "%s %s, and starts again in %.1f s%s", name, how, process.pause_s, refusal and f": {refusal}"
        )
        return True
