"""Serves the actions of `node/aws` over HTTP: SQS in JSON or as forms, and SNS and STS as forms.

This is not the HTTP listener, which admits a few hundred calls and refuses unknown host names. SQS needs thousands of
long polls, and any name by which a container or a load balancer calls a node. It also does without uvicorn, because the
cost of one small request sets a queue's rate.

The path of one request:

1. `connection` reads it from the socket, and `parsing` makes an `HttpRequest` of `messages` of it.
2. `screening` refuses web pages and other AWS services before the body is read.
3. `request` has `admission` identify the client by its `signature`, and finds the action in `aws/sqs/actions` or
   `aws/sns/actions`. `throttle` keeps the client within its quotas, and `auditing` logs changes. `base_urls` says how
   the response's URLs begin.
4. `json_text` or `forms` parses the body into a *document*: plain lists and dicts, as JSON has them. `reading` checks
   the document against the action's shape, whose `layout` is derived from its annotations, and makes the dataclass
   that the action takes.
5. The action checks `aws/permissions`, and calls `queues`. It is cancelled if its client disconnects.
6. `replies` makes the response from its result or its error, with `json_text` or `xml_text`.

As at AWS, a parameter that the action does not know is ignored, so that newer SDKs work. These differ from AWS:

* A request has at most 8 MiB and 4,096 parameters, and is not compressed.
* Browsers are refused. A GET must be signed in its headers, so presigned URLs do not work. Without logins, one that
  only reads needs no signature, but a host name with a dot must then be in `odradek.http.hosts`.
* There is one namespace. An answer has the region and the account of its request's ARN, or else those of the settings.
  Without the setting, the region is that of the signature.
"""
