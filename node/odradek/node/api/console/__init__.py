"""The web console and the gRPC API as JSON, on the HTTP listener. It is imported at the first request for it.

Start with `app` for the routes, then `calls`. `sites` and `policy` say who may use them, and `static` is the page.
`registry` and `management` serve the routes of `api/registry` and `api/management` behind the same guards.
"""
