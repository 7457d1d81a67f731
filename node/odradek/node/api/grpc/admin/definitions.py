"""Implements ImportDefinitions and ExportDefinitions. `config_service` loads this module at the first such call."""

from __future__ import annotations

from odradek.common.slices import Steps, run
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.refusal import invalid
from odradek.node.definitions import exporting, importing
from odradek.node.definitions.plan import ImportOptions, Report
from odradek.node.definitions.reading.errors import UnreadableError
from odradek.v1 import config_service_pb2 as pb


async def import_file(call: GrpcCall, request: pb.ImportDefinitionsRequest) -> pb.ImportDefinitionsResponse:
    options = ImportOptions(
        vhost=request.virtual_host or None, is_dry_run=request.validate_only, is_partial=request.partial
    )
    try:
        report = await importing.import_file(call.node, call.context, request.content, options)
    except UnreadableError as error:
        raise invalid(str(error), field="content") from None
    return await run(_response_of(report))


def _response_of(report: Report) -> Steps[pb.ImportDefinitionsResponse]:
    response = pb.ImportDefinitionsResponse(applied=report.is_applied)
    for item in report.items:
        response.items.add(**item.to_json())
        yield
    return response


async def export_file(call: GrpcCall, request: pb.ExportDefinitionsRequest) -> pb.ExportDefinitionsResponse:
    lines = await exporting.export_definitions(call.node, call.context, request.virtual_host or None)
    return pb.ExportDefinitionsResponse(content="".join(lines))
