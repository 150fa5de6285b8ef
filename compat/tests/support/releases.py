"""Prepares a release in a copy of the files that it needs."""

import re
import shutil
import sys

from harness import ROOT, run

FILES = "*.md *.toml Cargo.lock fuzz/Cargo.lock docs/**/*.md scripts/*release* scripts/is-newest"
FILES += " packages/helm/**/*.* packages/debian/control packages/java/pom.xml packages/java/*/pom.xml"
# The first release replaces the placeholder, and these tests must pass in its commit, too.
_OWNER = re.search(r"/([^/]+)/ottla", (ROOT / "book.toml").read_text())[1]
IS_RELEASED = _OWNER != "OWNER"
OWNER = _OWNER if IS_RELEASED else "Some-Organization-With-A-Very-Long-Name"
FIRST_RELEASE = f"--owner {OWNER} --maintainer 'Ann <ann@example.com>'"
IMAGE = f"ghcr.io/{OWNER.lower()}/ottla"


def copy_sources(clone, more=""):
    for file in (file for pattern in f"{FILES} {more}".split() for file in ROOT.glob(pattern) if file.is_file()):
        copy = clone / file.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, copy)
    (clone / "CHANGELOG.md").write_text("## 7.0.0 (unreleased)\n- New.\n## 0.0.1 (2020-01-01)\n- Old.\n")
    return clone


def prepare(clone, options):
    return run([sys.executable, clone / "scripts/prepare_release.py"], options, check=False)


def maven_group(clone):
    return re.search("<groupId>(.*?)<", (clone / "packages/java/pom.xml").read_text())[1]
