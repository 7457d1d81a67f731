"""Imports and exports definitions at a node on a `Stage`."""

import json
from dataclasses import replace

from odradek.node.definitions.exporting import export_definitions
from odradek.node.definitions.importing import import_file
from odradek.node.definitions.plan import ImportOptions


class StagedDefinitions:
    """Calls node 1 as `user`, or as the node itself."""

    def __init__(self, stage, user=None):
        self._stage = stage
        self.node = stage.node.broker._node
        own = self.node.router.own
        self._context = replace(own, principal=f"User:{user}", is_node=False) if user else own

    def load(self, definitions, **options):
        content = definitions if isinstance(definitions, bytes) else json.dumps(definitions).encode()
        return self.run(import_file(self.node, self._context, content, ImportOptions(**options)))

    def export(self, vhost=None):
        return json.loads("".join(self.run(export_definitions(self.node, self._context, vhost))))

    def run(self, coroutine):
        task = self._stage.node.machine.loop.create_task(coroutine)
        self._stage.until(task.done)
        return task.result()


def outcomes(report):
    return [item.verdict.outcome.value for item in report.items]


def queue(name, arguments=None, **fields):
    return {"name": name, "arguments": arguments or {}, **fields}


def exchange(name, kind="topic", **fields):
    return {"name": name, "type": kind, **fields}


def binding(source, destination, routing_key="", **fields):
    return {"source": source, "destination": destination, "routing_key": routing_key, **fields}
