"""A simulated cluster on which a test runs `cluster health`, `doctor`, the console's checks, and those of HTTP."""

import asyncio
from contextlib import contextmanager
from typing import NamedTuple
from unittest.mock import patch

from tests.sim.health.states import SEPARATE, SINGLE, amqp_settings
from tests.sim.settings.stage import Stage

from odradek.client.admin import Admin
from odradek.client.cli.cluster.health import check_health
from odradek.client.cli.commands import doctor
from odradek.client.cli.connecting.target import CALL_TIMEOUT_MS
from odradek.client.connection.rpc import rpc_of
from odradek.client.doctor.diagnosis import diagnose
from odradek.client.doctor.fact_finding import find_facts
from odradek.client.doctor.survey import survey
from odradek.client.errors import from_reason, from_status
from odradek.common.slices import run
from odradek.node.api.console.findings import Findings
from odradek.node.api.console.overview import verdict_of
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.api.http.scrapes import Content, Scrapes
from odradek.node.api.json_api.calls import ApiCalls
from odradek.node.api.metrics.sources import Sources
from odradek.node.requests.context import RequestContext
from odradek.v1.cluster_service_pb2 import GetClusterRequest

CONTEXT = RequestContext("test", "User:ANONYMOUS", "HTTP", "127.0.0.1", 1, "c", "127.0.0.1")
PROMPT_S = 15
"""The virtual time in which each check must answer, whatever hangs."""


class Verdict(NamedTuple):
    """The worst severity of some findings, or "good" for notes, and the alerts that the warnings and worse name."""

    tone: str
    alerts: set[str]


def _verdict(findings):
    bad = [one for one in findings if one["severity"] != "note"]
    return Verdict(bad[0]["severity"] if bad else "good", {one["alert"] for one in bad})


class _LocalAdmin(Admin):
    """Calls the gRPC methods in the nodes' processes. The address of a node is its id."""

    _call_once = Admin._call

    def __init__(self, stage, timeout_ms):
        super().__init__(lambda _, request: self._call_in(stage.asked, request))
        self._stage = stage
        self._timeout_ms = timeout_ms

    async def _call_at(self, address, request):
        node = self._stage.cluster.nodes[int(address) - 1]
        if not (node.is_running and self._stage.reaches_all_nodes):
            raise from_reason("BROKER_NOT_AVAILABLE", f"no answer from {address}")
        if node.machine.loop.is_frozen:
            await asyncio.Event().wait()
        loop = asyncio.get_running_loop()
        ended = asyncio.Event()
        task = node.machine.loop.create_task(self._call_in(node, request))
        task.add_done_callback(lambda _: loop.call_soon(ended.set))
        await ended.wait()
        return task.result()

    async def _call_in(self, node, request):
        name = f"odradek.v1.{rpc_of(type(request)).name}"
        try:
            return await ApiCalls(node.broker._node).invoke(CONTEXT, name, request, self._timeout_ms / 1000)
        except StatusError as refusal:
            raise from_status(refusal.status.name, refusal.reason, refusal.message) from None


class CheckedStage(Stage):
    """The commands and the console ask the node `asked`, which at first is node 1."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.asked = self.node
        self.reaches_all_nodes = True
        """Whether the commands reach other nodes than `asked`."""

    def run(self, work, node=None):
        """Return the result of a coroutine function on a node's event loop."""
        began_ms = self.scheduler.now_ms
        task = (node or self.asked).machine.loop.create_task(work())
        self.until(task.done)
        assert self.scheduler.now_ms - began_ms < PROMPT_S * 1000, work
        return task.result()

    def admin(self, method, *arguments, **options):
        """Call a method of `Admin`."""
        return self.run(lambda: getattr(_LocalAdmin(self, CALL_TIMEOUT_MS), method)(*arguments, **options))

    def _command(self, work):
        with patch("odradek.client.doctor.survey.grpc_address", lambda node: str(node.node_id)):
            return self.run(work)

    def health(self):
        return self._command(lambda: check_health(_LocalAdmin(self, CALL_TIMEOUT_MS)))

    def findings(self):
        async def find():
            return diagnose(await find_facts(await survey(_LocalAdmin(self, doctor.CALL_TIMEOUT_MS))))

        return self._command(find)

    def doctor(self):
        return _verdict([vars(one) for one in self.findings()])

    def console_findings(self):
        node = self.asked.broker._node
        return self.run(lambda: Findings(node, ApiCalls(node).invoke).of(CONTEXT))["findings"]

    def console(self):
        findings = self.console_findings()
        calls = ApiCalls(self.asked.broker._node)
        cluster = self.run(
            lambda: calls.invoke(CONTEXT, "odradek.v1.ClusterService/GetCluster", GetClusterRequest(), 5)
        )
        return _verdict(findings)._replace(tone=verdict_of(cluster, findings)["tone"])

    def probes(self, node):
        """Return the health checks under /healthz that pass on a node."""

        async def ask():
            sources = _sources(node.broker)
            problems = {
                "live": sources.why_not_alive(),
                "ready": sources.why_not_ready(),
                "in-sync": await run(sources.why_not_in_sync()),
            }
            return {name for name in problems if not problems[name]}

        return self.run(ask, node) if node.is_running else set()

    def scrape(self):
        """Return the metrics of each running node, by its id. Node 1 adds those of the cluster."""
        return {
            node.node_id: self.run(lambda node=node: _page(node.broker), node)
            for node in self.cluster.running()
        }

    def skip(self, minutes):
        """Set the wall clocks forward, which is quicker than waiting."""
        for node in self.cluster.nodes:
            node.clock.step(minutes * 60_000)
        self.wait(2)


@contextmanager
def sound_cluster(layout):
    count = 1 if layout == SINGLE else 3
    settings = {"default.replication.factor": count, "min.insync.replicas": min(count, 2)}
    settings["odradek.remote.storage.url"] = "s3://bucket"
    stage = CheckedStage(settings, count, has_controller=layout == SEPARATE)
    stage.cluster.settings_of[1] |= amqp_settings(stage.node)
    # The simulated listeners have no TLS, which would be a warning in every state.
    with patch("odradek.node.security.findings._open", lambda listeners: ()), stage:
        stage.create("t", replicas=range(1, count + 1))
        stage.write("t")
        yield stage


def _sources(server):
    return Sources(
        server._node, server._cleaner, server._listeners, server._failure, lambda: server._is_joined
    )


async def _page(server):
    sources = _sources(server)
    sources.loop_lag.start()
    content = Content.NODE | Content.CLUSTER if sources.node.node_id == 1 else Content.NODE
    response = await Scrapes(sources).scrape("", content)
    sources.loop_lag.stop()
    return b"".join(response.chunks).decode()
