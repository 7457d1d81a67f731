"""A client of RabbitMQ's management API, for a node or for RabbitMQ."""

import json
from contextlib import closing
from http.client import HTTPConnection

from tests.support.clients.http_api import Answer
from tests.support.security.secured import basic


class ManagementApi:
    """A request is a line such as "GET queues/%2F". Headers are keyword arguments, and None leaves one out."""

    def __init__(self, address, **headers):
        self.address = address
        defaults = {"authorization": basic("guest", "guest"), "content_type": "application/json"}
        self._headers = defaults | headers

    def ask(self, line, body=None, **headers):
        """`body` is a JSON value, or bytes."""
        method, path = line.split(" ")
        if not (body is None or isinstance(body, bytes)):
            body = json.dumps(body).encode()
        chosen = self._headers | headers
        headers = {name.replace("_", "-"): value for name, value in chosen.items() if value is not None}
        return self._send(method, f"/api/{path}", body, headers)

    def ok(self, line, body=None, **headers):
        """Return the JSON of a request that must succeed, or its status if it has no JSON."""
        answer = self.ask(line, body, **headers)
        assert answer.status < 300, (line, answer.status, answer.body)
        return answer.json if answer.body else answer.status

    def names(self, path):
        return [one["name"] for one in self.ok(f"GET {path}")]

    def _send(self, method, path, body, headers):
        with closing(HTTPConnection(self.address, timeout=60)) as connection:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return Answer(response.status, response.headers, response.read())
