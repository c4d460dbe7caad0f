"""MkDocs hooks that build the site from Markdown which is written for GitHub.

Each page has its path in the repository, so relative links work unchanged. The site has all of docs/, and whatever its
pages link to elsewhere. A link to a source file or to a folder leads to a generated page that shows it.
"""

import posixpath
import re
from pathlib import Path

from mkdocs.structure.files import File, Files, InclusionLevel

ROOT = Path(__file__).resolve().parents[2]
CONTENTS = "docs/README.md"
LINK = re.compile(r"\[(?P<text>[^\[\]]*)\]\((?P<target>[^\s)#:]+)(?:#[^\s)]*)?\)")
IMAGES = ".png", ".svg"


def on_config(config):
    config.nav = navigation()


def on_files(files, config):
    site = Files([file for file in files if file.src_dir != config.docs_dir])
    documents = [file for file in files if file.src_dir == config.docs_dir and file.inclusion.is_included()]
    waiting = ["README.md", *config.extra_css, *(f"docs/{file.src_uri}" for file in documents)]
    while waiting:
        path = waiting.pop()
        if site.get_file_from_path(path_in_site(path)):
            continue
        site.append(copied_file(path, config) if path_in_site(path) == path else source_page(path, config))
        if path.endswith(".md"):
            targets = (linked_path(path, link) for link in LINK.finditer((ROOT / path).read_text()))
            waiting.extend(filter(None, targets))
    return site


def on_page_markdown(markdown, page, **_):
    path = page.file.src_uri

    def redirect(link):
        target = linked_path(path, link)
        if not target or path_in_site(target) == target:
            return link[0]
        return f"[{link['text']}]({posixpath.relpath(path_in_site(target), posixpath.dirname(path) or '.')})"

    if page.file.generated_by:
        page.meta["search"] = {"exclude": True}
        return markdown
    if is_decision(path):
        page.meta["search"] = {"boost": 0.2}
    return LINK.sub(redirect, markdown)


def navigation():
    """Each heading of docs/README.md is a section with the pages that it links to, and each table a subsection."""
    entries = [{"Overview": "README.md"}, {"Contents": CONTENTS}]
    sections = [{"Home": entries}]
    for line in (ROOT / CONTENTS).read_text().splitlines():
        if heading := re.fullmatch(r"## (.+)", line):
            section = entries = []
            sections.append({heading[1]: section})
        elif table := re.fullmatch(r"\| (.+) \| \|", line):
            entries = []
            section.append({table[1]: entries})
        for link in LINK.finditer(line):
            target = linked_path(CONTENTS, link)
            if target and target.endswith(".md"):
                entries.append({link["text"][0].upper() + link["text"][1:]: target})
    return sections


def linked_path(page, link):
    """The path in the repository to which a link leads, or None. MkDocs reports the links that are broken."""
    path = posixpath.normpath(posixpath.join(posixpath.dirname(page), link["target"]))
    return path if not path.startswith(("..", "/")) and (ROOT / path).exists() else None


def path_in_site(path):
    if (ROOT / path).is_file() and (path.startswith("docs/") or path.endswith((".md", *IMAGES))):
        return path
    # Some web servers hide names that begin with a dot.
    return f"source/{path.lstrip('.')}.md"


def is_decision(path):
    return path.startswith("docs/decisions/")


def copied_file(path, config):
    """The build fails if a page of docs/ is missing in the navigation, unless it is a decision record."""
    needs_entry = path.startswith("docs/") and not is_decision(path)
    inclusion = InclusionLevel.INCLUDED if needs_entry else InclusionLevel.NOT_IN_NAV
    return File(path, str(ROOT), config.site_dir, config.use_directory_urls, inclusion=inclusion)


def source_page(path, config):
    source = ROOT / path
    if source.is_dir():
        names = sorted(entry.name + "/" * entry.is_dir() for entry in source.iterdir())
        body = "This folder of the repository has these entries:\n\n" + "".join(f"- `{name}`\n" for name in names)
    else:
        body = f"``````{source.suffix[1:]}\n{source.read_text()}\n``````\n"
    origin = f"[Open it in the repository]({config.repo_url}/tree/HEAD/{path}).\n\n" if config.repo_url else ""
    content = f"# `{path}`\n\n{origin}{body}"
    return File.generated(config, path_in_site(path), content=content, inclusion=InclusionLevel.NOT_IN_NAV)
