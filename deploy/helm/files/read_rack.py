"""The init container of a broker's pod: writes a label of the pod's machine into a file.

Arguments: the machine's name, the label, the folder with the service account's token, and the file."""

import json
import os
import ssl
import sys
from http.client import HTTPSConnection
from pathlib import Path

machine, label, account, target = sys.argv[1:]
# The default context of Python 3.13 refuses the authorities of many older clusters.
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
tls.load_verify_locations(f"{account}/ca.crt")
host, port = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
api = HTTPSConnection(host, port, timeout=20, context=tls)
token = Path(account, "token").read_text(encoding="ascii")
try:
    api.request("GET", f"/api/v1/nodes/{machine}", headers={"Authorization": f"Bearer {token}"})
    response = api.getresponse()
    body = response.read().decode()
except OSError as error:
    sys.exit(f"rack.nodeLabel: cannot ask the API server at {host}, port {port}: {error}")
if response.status != 200:
    sys.exit(f"rack.nodeLabel: cannot read the machine {machine}: {body}")
if not (rack := json.loads(body)["metadata"].get("labels", {}).get(label)):
    sys.exit(f"rack.nodeLabel: the machine {machine} has no label {label}")
Path(target).write_text(rack, encoding="ascii")
