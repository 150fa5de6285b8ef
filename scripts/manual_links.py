"""A preprocessor for mdBook, so that the relative links in docs/ work both on GitHub and in the built manual.

A link that leaves docs/ gets the address of the repository. A link to a README.md gets the name that mdBook gives to
that page, which is index.
"""

import json
import posixpath
import re
import sys

RELATIVE_LINK = re.compile(r"(?<=\]\()[^):#\s]+(?=[)#])")


def rewrite_chapters(items, repository):
    for chapter in (item["Chapter"] for item in items if "Chapter" in item):
        folder = posixpath.join("docs", posixpath.dirname(chapter["path"]))
        chapter["content"] = RELATIVE_LINK.sub(
            lambda link, folder=folder: rewrite(link[0], folder, repository), chapter["content"]
        )
        rewrite_chapters(chapter["sub_items"], repository)


def rewrite(link, folder, repository):
    target = posixpath.normpath(posixpath.join(folder, link))
    return link.replace("README.md", "index.md") if target.startswith("docs/") else f"{repository}/blob/main/{target}"


# mdBook first calls with the arguments `supports html`, and takes the exit status 0 as a yes.
if len(sys.argv) == 1:
    context, book = json.load(sys.stdin)
    rewrite_chapters(book["items"], context["config"]["output"]["html"]["git-repository-url"])
    json.dump(book, sys.stdout)
