"""A simulated cluster on which a test runs `cluster health`, `doctor`, the console's checks, and those of HTTP."""

from typing import NamedTuple

from tests.sim.settings.stage import Stage

from odradek.client.admin import Admin
from odradek.client.cli.cluster.health import check_health
from odradek.client.cli.commands import doctor
from odradek.client.cli.main import CALL_TIMEOUT_MS
from odradek.client.doctor.diagnosis import diagnose
from odradek.client.doctor.fact_finding import find_facts
from odradek.client.errors import from_status
from odradek.common.slices import run
from odradek.node.api.console.calls import ApiCalls
from odradek.node.api.console.findings import Findings
from odradek.node.api.console.overview import verdict_of
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.api.http.scrapes import Content, Scrapes
from odradek.node.api.http.sources import Sources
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
    _call_once = Admin._call


class CheckedStage(Stage):
    """The commands and the console ask node 1. The admin client calls the gRPC methods in that node's process."""

    def run(self, work, node=None):
        """Return the result of a coroutine function on a node's event loop."""
        began_ms = self.scheduler.now_ms
        task = (node or self.node).machine.loop.create_task(work())
        self.until(task.done)
        assert self.scheduler.now_ms - began_ms < PROMPT_S * 1000, work
        return task.result()

    def _admin(self, timeout_ms=CALL_TIMEOUT_MS):
        calls = ApiCalls(self.node.broker._node)

        async def call(method, request):
            try:
                return await calls.invoke(CONTEXT, f"odradek.v1.{method.name}", request, timeout_ms / 1000)
            except StatusError as refusal:
                raise from_status(refusal.status.name, refusal.reason, refusal.message) from None

        return _LocalAdmin(call)

    def admin(self, method, *arguments, **options):
        """Call a method of `Admin`."""
        return self.run(lambda: getattr(self._admin(), method)(*arguments, **options))

    def health(self):
        return self.run(lambda: check_health(self._admin()))

    def findings(self):
        async def find():
            admin = self._admin(doctor.CALL_TIMEOUT_MS)
            return diagnose(await find_facts(admin, await admin.get_cluster()))

        return self.run(find)

    def doctor(self):
        return _verdict([vars(one) for one in self.findings()])

    def console(self):
        async def find():
            node = self.node.broker._node
            calls = ApiCalls(node)
            findings = (await Findings(node, calls.invoke).of(CONTEXT))["findings"]
            cluster = await calls.invoke(
                CONTEXT, "odradek.v1.ClusterService/GetCluster", GetClusterRequest(), 5
            )
            return _verdict(findings)._replace(tone=verdict_of(cluster, findings)["tone"])

        return self.run(find)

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
