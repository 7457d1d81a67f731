"""The files of the page, and their headers."""

import hashlib
from base64 import b64encode

import pytest

from odradek.node.api.console import files


@pytest.fixture(autouse=True)
def static(tmp_path, monkeypatch):
    folder = tmp_path / "static"
    (folder / "pages").mkdir(parents=True)
    (folder / "index.html").write_bytes(b'<script type="importmap">\r\n{}</script>')
    for name in "pages/a.js", "a.css", "a.svg", "a.py", ".hidden.js", "../outside.js":
        (folder / name).write_text("text")
    monkeypatch.setattr(files, "STATIC", folder)
    return folder


async def test_the_page_may_run_only_its_own_files_and_its_import_map(api):
    headers = (await api.send("GET", "/")).headers
    policy = dict(part.split(" ", 1) for part in headers["content-security-policy"].split("; "))
    digest = b64encode(hashlib.sha256(b"\n{}").digest()).decode()
    assert policy == {
        **dict.fromkeys(("default-src", "base-uri", "form-action", "frame-ancestors"), "'none'"),
        **dict.fromkeys(("style-src", "img-src", "connect-src"), "'self'"),
        "script-src": f"'self' 'sha256-{digest}'",
        "require-trusted-types-for": "'script'",
    }
    unchanged = await api.send("GET", "/", if_none_match=headers["etag"])
    assert unchanged.status == 304  # its headers replace those that the browser has kept
    assert unchanged.headers["content-security-policy"] == headers["content-security-policy"]
    for answer in unchanged, await api.post("ListTopics"), await api.post("GetTopic"):
        assert answer.headers["x-content-type-options"] == "nosniff"
        assert answer.headers["cross-origin-resource-policy"] == "same-origin"


async def test_files_have_their_type_and_are_sent_again_when_they_change(api, static):
    for name, media_type in (
        ("a.css", "text/css"),
        ("a.svg", "image/svg+xml"),
        ("pages/a.js", "text/javascript"),
    ):
        answer = await api.send("GET", f"/console/{name}")
        assert (answer.body, answer.headers.get_content_type()) == (b"text", media_type)
    known = api.with_headers(if_none_match=f"W/{answer.headers['etag']}")
    assert (await known.send("GET", "/console/pages/a.js"))[::2] == (304, b"")
    (static / "pages/a.js").write_text("news")
    assert (await known.send("GET", "/console/pages/a.js"))[::2] == (200, b"news")
    assert (await api.send("HEAD", "/console/a.css")).headers["content-length"] == "4"
    assert (await api.post("/console/a.css")).status == 405


async def test_nothing_else_is_served(api, static):
    outside = static.parent / "outside.js"
    names = (
        "../outside.js %2e%2e%2foutside.js pages/../../outside.js ..%5coutside.js .hidden.js a.py index.html"
    )
    for name in *names.split(), outside, "", "pages", "none.js", "a.css/b.js", "a%00.js", "a" * 300 + ".js":
        assert (await api.send("GET", f"/console/{name}")).status == 404, name
