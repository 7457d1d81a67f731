"""Whether the node in this container serves: exit code 0, or 1 with the reasons. For Docker's HEALTHCHECK."""

import http.client
import os
import ssl
import sys

TIMEOUT_S = 4


def main() -> int:
    address = os.environ.get("KAFKA_ODRADEK_HTTP_LISTENER", "")
    host, _, port = address.rpartition(":")
    if not port:
        sys.stdout.write(
            "KAFKA_ODRADEK_HTTP_LISTENER is empty, and the health check needs it: set HOST:PORT\n"
        )
        return 1
    here = {"0.0.0.0": "127.0.0.1", "[::]": "::1"}.get(host, host.strip("[]"))
    # Only the node knows whether its listener uses TLS. Nothing secret is sent, so any certificate will do.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        try:
            return ask(http.client.HTTPSConnection(here, int(port), timeout=TIMEOUT_S, context=context))
        except (ssl.SSLError, ConnectionResetError):
            return ask(http.client.HTTPConnection(here, int(port), timeout=TIMEOUT_S))
    except (OSError, http.client.HTTPException) as error:
        sys.stdout.write(f"no answer from {address}: {error}\n")
        return 1


def ask(connection: http.client.HTTPConnection) -> int:
    connection.request("GET", "/healthz/ready")
    answer = connection.getresponse()
    sys.stdout.write(answer.read().decode())
    return 0 if answer.status == 200 else 1


if __name__ == "__main__":
    sys.exit(main())
