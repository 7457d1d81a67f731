"""The functions of the gRPC services are found by name, so mypy cannot compare them with the .proto files."""

import re
import subprocess
import sys

import pytest
from google.protobuf import descriptor_pool

from odradek.node.api.grpc.services import SERVICES, function_of, servicers

#: The messages whose records the node encodes or decodes by hand.
BY_HAND = {"ProduceRequest", "FetchResponse"}


def test_each_function_is_annotated_with_the_messages_of_its_rpc():
    for servicer, listed in zip(servicers(), SERVICES, strict=True):
        service = descriptor_pool.Default().FindServiceByName(servicer.service)
        for method in servicer.methods:
            rpc = service.methods_by_name[method.name]
            expected = (
                {rpc.input_type.name} if rpc.server_streaming else {rpc.input_type.name, rpc.output_type.name}
            )
            function = function_of(listed.module, method.name)
            named = re.findall(r"pb\.(\w+)", " ".join(function.__annotations__.values()))
            assert expected - BY_HAND <= set(named), method.name


@pytest.mark.ci
def test_a_start_imports_no_service():
    script = """if True:
        import sys
        import odradek.node.server.server, odradek.node.api.grpc.server
        from odradek.node.api.grpc.services import SERVICES, servicers
        servicers()
        print([one.module for one in SERVICES if one.module in sys.modules])
    """
    assert subprocess.check_output([sys.executable, "-c", script], text=True, timeout=60) == "[]\n"
