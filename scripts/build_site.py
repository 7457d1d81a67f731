"""Builds the manual as a site with search, using Zensical: `make docs`. A broken link fails the build.

The pages are spread over the repository and link to its source, but Zensical reads one folder. So this script copies
every page that the README leads to, and makes a page of each linked source file. The menu comes from docs/README.md.
"""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from scripts import vendor

ROOT = Path(__file__).resolve().parents[1]
MERMAID = "12.4.1"  # the major version that the theme expects
LOGO = "node/odradek/node/api/console/static/icon.svg"
SETTINGS: dict[str, Any] = {
    "site_name": "Odradek",
    "docs_dir": "pages",
    "use_directory_urls": False,
    "extra_css": ["manual.css"],
    "theme": {
        "font": False,  # it would come from Google's servers
        "logo": "icon.svg",
        "favicon": "icon.svg",
        "features": ["content.code.copy", "navigation.footer", "navigation.tabs", "toc.integrate"],
        "palette": [
            {"media": "(prefers-color-scheme: light)", "scheme": "default"},
            {"media": "(prefers-color-scheme: dark)", "scheme": "slate"},
        ],
    },
    # Only what GitHub has too, so that a page reads the same in both places.
    "markdown_extensions": {
        "tables": {},
        "toc": {"permalink": True, "toc_depth": 3, "slugify": {"kwds": {"case": "lower"}}},
        "pymdownx.tasklist": {},
        "pymdownx.superfences": {
            "custom_fences": [
                {"name": "mermaid", "class": "mermaid", "format": "pymdownx.superfences.fence_code_format"}
            ]
        },
    },
}
# The theme would break the names of settings after a few letters.
STYLE = """
.md-typeset td:first-child code { display: inline-block; width: max-content; max-width: 21em; }
.md-typeset table:not([class]) :is(td, th) { min-width: 0; padding: 0.6em 0.8em; }
"""
_CODE_OR_LINK = re.compile(r"^ *```.*?^ *```$|`[^`]*`|\]\(([^)\s:#]+)(?=[#)])", re.DOTALL | re.MULTILINE)


def copy_page(source: Path, root: Path, pages: Path) -> str:
    """Copies a file, and all that it links to, into `pages`. Returns the suffix that a link to it needs there."""
    if (source / "README.md").exists():
        copy_page(source / "README.md", root, pages)
        return "/README.md"
    name = source.relative_to(root)
    suffix = "" if source.suffix in (".md", ".png", ".svg") else ".md"
    copy = pages / f"{name}{suffix}"
    if copy.exists():
        return suffix
    copy.parent.mkdir(parents=True, exist_ok=True)

    def follow(link: re.Match[str]) -> str:
        if not link[1]:
            return link[0]
        target = (source.parent / link[1]).resolve()
        if not target.exists() or not target.is_relative_to(root):
            sys.exit(f"{name} has a broken link: {link[1]}")
        return link[0].rstrip("/") + copy_page(target, root, pages)

    if suffix:
        copy.write_text(source_page(source, name), "utf-8")
    else:
        shutil.copyfile(source, copy)  # before its links are followed, because they may lead back here
        if source.suffix == ".md":
            copy.write_text(_CODE_OR_LINK.sub(follow, source.read_text("utf-8")), "utf-8")
    return suffix


def source_page(source: Path, name: Path) -> str:
    """Shows a source file, or the names in a folder. The search leaves these pages out."""
    if source.is_dir():
        text = "\n".join(sorted(path.name for path in source.glob("[!._]*")))
    else:
        text = source.read_text("utf-8")
    return f"---\nsearch:\n  exclude: true\n---\n# `{name}`\n\n````{source.suffix[1:]}\n{text}\n````\n"


def menu(root: Path) -> list[dict[str, Any]]:
    """A section for each heading of the index, with the link that begins each row of its table."""
    sections = [{"Home": [{"Odradek": "README.md"}, {"All pages": "docs/README.md"}]}]
    for section in (root / "docs/README.md").read_text("utf-8").split("\n## ")[1:]:
        links = re.findall(r"^\| \[(.+?)\]\((.+?)\)", section, re.MULTILINE)
        items = [
            {title: (root / "docs" / link).resolve().relative_to(root).as_posix()} for title, link in links
        ]
        sections.append({section.partition("\n")[0]: items})
    return sections


def copy_mermaid(pages: Path) -> list[str]:
    """Adds the library that draws the diagrams, so that the site works offline. Returns the scripts to load."""
    cached = ROOT / ".cache" / f"mermaid-{MERMAID}.js"
    if not cached.exists():
        if not shutil.which("npm"):
            sys.stderr.write("npm is not installed, so browsers will load Mermaid from the theme's CDN.\n")
            return []
        package = {"name": "mermaid", "version": MERMAID, "files": {"js": {"path": "dist/mermaid.min.js"}}}
        cached.parent.mkdir(exist_ok=True)
        cached.write_bytes(vendor.fetch(package)["js"])
    shutil.copy(cached, pages)
    return [cached.name]


def build(root: Path, folder: Path) -> Path:
    """Builds the site of the checkout `root` inside `folder`, which it empties first. Returns the site's folder."""
    shutil.rmtree(folder, ignore_errors=True)
    pages = folder / "pages"
    copy_page(root / "README.md", root, pages)
    shutil.copy(ROOT / LOGO, pages)
    (pages / "manual.css").write_text(STYLE)
    settings = SETTINGS | {"nav": menu(root), "extra_javascript": copy_mermaid(pages)}
    (folder / "mkdocs.yml").write_text(json.dumps(settings))
    if subprocess.run([sys.executable, "-m", "zensical", "build", "--strict"], cwd=folder).returncode:
        sys.exit("The site has errors: see above.")
    return folder / "site"


if __name__ == "__main__":
    site = build(ROOT, ROOT / "build" / "manual").relative_to(ROOT)
    sys.stdout.write(
        f"To read it at http://127.0.0.1:8000/, run: python3 -m http.server -b 127.0.0.1 -d {site}\n"
    )
