"""The web console: the page, and the routes that only the page uses. The page's other calls go to the HTTP APIs.

Start with `routes`. `static` is the page, which has a README of its own, and `files` serves it.

The path of a search:

1. The page posts a ReadRecords request as JSON. `api/http/sites` checks which website sent it, and `api/http_apis`
   hands it to `api/json_api/serving`.
2. `api/http/admission` logs the user in before it reads the body, as for the management API and the schema registry.
   `api/json_api/from_json` converts the request, which then runs like a gRPC call.
3. `gateway/browse` fetches records with the user's permissions, and searches them for a limited time.
4. The response has the matches and the position reached. The page sends that position with its next call, so the node
   keeps no state.
"""
